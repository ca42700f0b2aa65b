cdef class ContextCore:
    cdef public object config


cdef inline object config_of(object context):
    """`context.config`, without a look-up."""
    return (<ContextCore>context).config if isinstance(context, ContextCore) else context.config
