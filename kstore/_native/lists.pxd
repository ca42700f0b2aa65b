"""Changes of lists that keep their memory.

A list frees its memory when it becomes empty. The lists of a connection do that with each request.
"""

cdef extern from *:
    """
    static inline int ks_list_append(PyObject *list, PyObject *item) {
        Py_ssize_t size = Py_SIZE(list);
        if (size >= ((PyListObject *)list)->allocated)
            return PyList_Append(list, item);
        ((PyListObject *)list)->ob_item[size] = Py_NewRef(item);
        Py_SET_SIZE(list, size + 1);
        return 0;
    }

    static inline PyObject *ks_list_take(PyObject *list, Py_ssize_t index) {
        PyObject **items = ((PyListObject *)list)->ob_item;
        if (index < 0 || index >= Py_SIZE(list))
            return PyErr_Format(PyExc_IndexError, "a list of %zd items has no index %zd", Py_SIZE(list), index);
        PyObject *item = items[index];
        Py_SET_SIZE(list, Py_SIZE(list) - 1);
        if (index < Py_SIZE(list))
            memmove(items + index, items + index + 1, (size_t)(Py_SIZE(list) - index) * sizeof *items);
        return item;
    }
    """
    int push "ks_list_append"(list items, object item) except -1
    # Removes an item and returns it.
    object take "ks_list_take"(list items, Py_ssize_t index)


cdef inline int shorten(list items, Py_ssize_t size) except -1:
    while len(items) > size:
        take(items, len(items) - 1)
    return 0


cdef inline list take_spare(list spares):
    """An empty list, to replace one that the caller is about to loop over while callbacks may add new items."""
    return <list>take(spares, len(spares) - 1) if spares else []


cdef inline int keep_spare(list spares, list items) except -1:
    """Empties the list after that loop, and keeps its memory for the next `take_spare`."""
    shorten(items, 0)
    return push(spares, items)
