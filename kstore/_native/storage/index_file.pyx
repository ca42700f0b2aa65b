"""Caching, searching and truncation of an offset or time index file.

The file is opened at the first use, and new entries stay in memory until a flush.

    file    | block 0 | block 1 | ... | block k | entries not yet written
    memory  | fence 0 | fence 1 | ... | the tail ........................|

The last entries lie in memory; they are where almost all look-ups end. One key of each earlier block (its fence) tells
which block to read, so a look-up far back costs one small read whatever the size of the index, and a full index costs a
few KB of memory. Fences are read when first needed: unused sealed segments cost nothing.

The file is open only while it is loaded or written to, and after a look-up far back until `release_descriptor`: a
thousand partitions hold no descriptors for their indexes.

A read that must not wait for the disk (`wait` false) raises NotCachedError and leaves all as it was, so that it can be
tried again.
"""

import os

from libc.stdint cimport INT32_MAX, int64_t, uint8_t
from libc.stdlib cimport free, realloc
from libc.string cimport memcpy, memmove

from kstore._native.storage.file import is_end_cached
from kstore.errors import CorruptIndexError, NotCachedError

from kstore._native.libkstore cimport (
    KS_OFFSET_KEY,
    ks_file_append,
    ks_file_read,
    ks_file_sync,
    ks_file_truncate,
    ks_index_field,
    ks_index_upper_bound,
    ks_index_value,
)
from kstore._native.storage.file cimport FileHandle, open_handle, share_uncached_file_systems
from kstore._native.storage.open_files cimport note_open
from kstore._native.status cimport raise_status

share_uncached_file_systems()

cdef enum:
    BLOCK = 512  # entries between two fences: one read of 4 or 6 KB
    BLOCK_BYTES = 512 * 12
    TAIL_BLOCKS = 4  # blocks that stay in memory when the tail is cut
    WRITE_BEHIND = 4096  # maximum size of the entries that wait for a write
    COLD_WRITE_BEHIND = 256 * 1024  # the same if that write would first read the last page from the disk
    MAX_CACHED_BLOCKS = 4096  # 16 MiB, for 8 GiB of records

cdef int64_t last_version = 0

cdef int READ_FLAGS = os.O_RDONLY | os.O_CLOEXEC | os.O_NOFOLLOW
cdef int WRITE_FLAGS = os.O_RDWR | os.O_CLOEXEC | os.O_NOFOLLOW | os.O_CREAT


cdef FileHandle swap_handle(Index owner, FileHandle handle):
    """Returns the old handle, so that it is closed only after the field has changed."""
    cdef FileHandle old = owner._handle
    owner._handle = handle
    return old


cdef int truncate_file(FileHandle handle, str path, int64_t size) except -1:
    cdef int64_t status
    with nogil:
        status = ks_file_truncate(handle.fd, size)
    raise_status(status, path)
    return 0


cdef class Index:
    """Base class of both indexes: the file, the tail in memory, and the search."""

    def __init__(self, path, int64_t base_offset, int64_t max_bytes, bint writable=True):
        """Creates the index object for a file. With `writable`, a missing file is created."""
        if self.path is not None:
            raise TypeError("an index is opened once")
        self.path = os.fspath(path)
        self.base_offset = base_offset
        self.max_bytes = max_bytes
        self.writable = writable
        if writable and not os.path.lexists(self.path):
            # Kafka rebuilds all indexes of a segment when one of the files is missing.
            open_handle(self.path, WRITE_FLAGS)
            self._loaded = True
            self.after_change()

    def __dealloc__(self):
        free(self._tail)
        free(self._fences)

    cdef ks_index_field key_field(self):
        return KS_OFFSET_KEY

    cdef ks_index_field offset_field(self):
        return KS_OFFSET_KEY

    cdef int after_change(self) except -1:
        """Hook for subclasses, called when the last entry has changed."""
        return 0

    cdef FileHandle opened(self, bint wait=True):
        cdef FileHandle handle = self._handle
        if handle is None:
            if self._closed or self.path is None:
                raise ValueError(f"{self.path} is closed")
            flags = WRITE_FLAGS if self.writable else READ_FLAGS
            # Without `wait` no file is created, because that may always block.
            handle = open_handle(self.path, flags if wait else flags & ~os.O_CREAT, wait)
            swap_handle(self, handle)
        return handle

    # Loading

    cdef int load(self, bint wait=True) except -1:
        cdef size_t entries
        if self._loaded:
            return 0
        # The reference keeps the file open, even if another thread calls `release_descriptor` during the fstat.
        cdef FileHandle handle = self.opened(wait)
        self._file_size = os.fstat(handle.fd).st_size
        entries = self.without_trailing_zeros(<size_t> (self._file_size // <int64_t> self._entry_size), wait)
        self.load_tail(entries, wait)
        self._written = entries
        self._loaded = True
        self.after_change()
        swap_handle(self, None)
        return 0

    cdef int read_entries(self, size_t first, size_t count, uint8_t *into, bint wait) except -1:
        if self._loaded and self._handle is None:
            note_open(self)
        cdef FileHandle handle = self.opened(wait)
        cdef size_t size = count * self._entry_size
        cdef int64_t n
        cdef int64_t position = <int64_t> (first * self._entry_size)
        with nogil:
            n = ks_file_read(handle.fd, into, size, position, wait)
        raise_status(n, self.path)
        if n < <int64_t> size:
            raise CorruptIndexError(f"{self.path} ends at {position + n}, before its entry {first + count}")
        return 0

    cdef int load_tail(self, size_t entries, bint wait) except -1:
        cdef uint8_t block[BLOCK_BYTES]
        cdef size_t first = 0
        if entries > BLOCK:
            first = (entries - 1) // BLOCK * BLOCK
        # Read into a local block, because another thread could free the tail while the GIL is released.
        self.read_entries(first, entries - first, block, wait)
        self.reserve(entries - first)
        if entries > 0:
            memcpy(self._tail, block, (entries - first) * self._entry_size)
        self._tail_first = first
        self._tail_count = entries - first
        return 0

    cdef bint is_zero(self, size_t n, bint wait) except -1:
        cdef uint8_t entry[12]
        cdef size_t i
        self.read_entries(n, 1, entry, wait)
        for i in range(self._entry_size):
            if entry[i] != 0:
                return False
        return True

    cdef size_t without_trailing_zeros(self, size_t entries, bint wait) except? 0:
        """Number of entries before the zeros at the end of the file.

        Kafka preallocates the file; a crash leaves the zeros. Entries rise, so only the first of the real ones can be
        zero, and the border is found by bisection.
        """
        cdef size_t low = 0, high = entries, middle
        if entries == 0 or not self.is_zero(entries - 1, wait):
            return entries
        while low < high:
            middle = low + (high - low) // 2
            if middle > 0 and self.is_zero(middle, wait):
                high = middle
            else:
                low = middle + 1
        if low == 1 and self.is_zero(0, wait):
            return 0
        return low

    # Fences

    cdef int add_fence(self, int64_t key) except -1:
        cdef size_t capacity
        cdef void *grown
        if self._fence_count == self._fence_capacity:
            capacity = max(<size_t> 16, 2 * self._fence_capacity)
            grown = realloc(self._fences, capacity * sizeof(int64_t))
            if grown == NULL:
                raise MemoryError
            self._fences = <int64_t *> grown
            self._fence_capacity = capacity
        self._fences[self._fence_count] = key
        self._fence_count += 1
        return 0

    cdef int build_fences(self, bint wait) except -1:
        """Reads the first key of every block before the tail that has no fence yet."""
        cdef uint8_t entry[12]
        cdef int64_t key
        cdef size_t n
        while self._fence_count * BLOCK < self._tail_first:
            n = self._fence_count
            self.read_entries(n * BLOCK, 1, entry, wait)
            if n != self._fence_count:
                continue  # another thread changed the index while the GIL was released
            key = ks_index_value(entry, 0, self.key_field())
            if n > 0 and key <= self._fences[n - 1]:
                raise CorruptIndexError(f"{self.path} does not increase at entry {n * BLOCK}")
            self.add_fence(key)
        return 0

    # Appending

    cdef int reserve(self, size_t count) except -1:
        cdef size_t capacity
        cdef void *grown
        if count > self._tail_capacity:
            capacity = max(count, <size_t> 64, 2 * self._tail_capacity)
            grown = realloc(self._tail, capacity * self._entry_size)
            if grown == NULL:
                raise MemoryError
            self._tail = <uint8_t *> grown
            self._tail_capacity = capacity
        return 0

    cdef uint8_t *next_entry(self) except NULL:
        """Address of the next entry. The caller writes it and increments the count."""
        cdef size_t pending
        if self._tail_count == self._tail_capacity:
            self.make_room()
        pending = (self._tail_first + self._tail_count - self._written) * self._entry_size
        if pending >= WRITE_BEHIND and pending % WRITE_BEHIND < self._entry_size:
            # An append must not fail because of its index. Unwritten entries stay in memory, and flush() raises the
            # error.
            try:
                if pending >= COLD_WRITE_BEHIND or is_end_cached(self.path):
                    self.write_pending()
            except OSError:
                pass
        self.reserve(self._tail_count + 1)  # The steps above may have released the GIL.
        return self._tail + self._tail_count * self._entry_size

    cdef int make_room(self) except -1:
        cdef size_t blocks, cut, first
        if self._tail_count >= (TAIL_BLOCKS + 2) * BLOCK:
            blocks = self._tail_count // BLOCK - TAIL_BLOCKS
            cut = blocks * BLOCK
            if self._tail_first + cut <= self._written:
                try:
                    self.build_fences(False)
                except (NotCachedError, OSError, CorruptIndexError):
                    # Only searches need fences, so an append must not wait or fail for them. The tail grows instead.
                    return self.reserve(self._tail_count + 1)
                if self._tail_count <= cut:
                    return self.reserve(self._tail_count + 1)  # another thread has cut the tail meanwhile
                while self._fence_count * BLOCK < self._tail_first + cut:
                    first = self._fence_count * BLOCK - self._tail_first
                    self.add_fence(ks_index_value(self._tail, first, self.key_field()))
                self._tail_count -= cut
                self._tail_first += cut
                memmove(self._tail, self._tail + cut * self._entry_size, self._tail_count * self._entry_size)
                return 0
        return self.reserve(self._tail_count + 1)

    cdef int write_pending(self) except -1:
        cdef FileHandle handle
        cdef size_t entries = self._tail_first + self._tail_count
        cdef size_t size = (entries - self._written) * self._entry_size
        cdef int64_t position = <int64_t> (self._written * self._entry_size)
        cdef int64_t end = <int64_t> (entries * self._entry_size)
        cdef int64_t status
        cdef bytes pending
        cdef const uint8_t *data
        if size == 0 and self._file_size <= end:
            return 0
        handle = self.opened()
        if size > 0:
            if not self._tail_first <= self._written <= entries == self._tail_first + self._tail_count:
                raise AssertionError(f"the unwritten entries of {self.path} are not in memory")
            size = (entries - self._written) * self._entry_size
            position = <int64_t> (self._written * self._entry_size)
            # Write a copy, because another thread could free the tail while the GIL is released.
            pending = (self._tail + (self._written - self._tail_first) * self._entry_size)[:size]
            data = pending
            with nogil:
                status = ks_file_append(handle.fd, data, size, position)
            if status < 0:
                self._file_size = position
                raise_status(status, self.path)
            self._written = entries
            self._file_size = max(self._file_size, end)
        if self._file_size > end:  # the zeros of a preallocated file, or entries that were cut
            truncate_file(handle, self.path, end)
            self._file_size = end
        swap_handle(self, None)
        return 0

    # Searching

    cdef size_t upper_bound(
        self, ks_index_field field, int64_t target, uint8_t *floor, bint wait, dict blocks=None
    ) except? 0:
        """How many entries have a value <= target; the last of them is copied to `floor` when there is
        one. `blocks` is a cache of the blocks before the tail, which several indexes may share."""
        cdef uint8_t block[BLOCK_BYTES]
        cdef size_t low, high, middle, n
        if self._tail_first == 0 or ks_index_value(self._tail, 0, field) <= target:
            n = ks_index_upper_bound(self._tail, self._tail_count, field, target)
            if n > 0:
                memcpy(floor, self._tail + (n - 1) * self._entry_size, self._entry_size)
            return self._tail_first + n
        low, high = 0, self._tail_first // BLOCK
        if field.at == self.key_field().at:
            self.build_fences(wait)
            high = min(high, self._fence_count)  # another thread may have cut the index while the GIL was released
            while low < high:
                middle = low + (high - low) // 2
                if self._fences[middle] <= target:
                    low = middle + 1
                else:
                    high = middle
        else:
            while low < high:
                middle = low + (high - low) // 2
                self.read_entries(middle * BLOCK, 1, block, wait)
                if ks_index_value(block, 0, field) <= target:
                    low = middle + 1
                else:
                    high = middle
        if low == 0:
            return 0
        cdef bytes cached
        cdef const uint8_t *entries = block
        if blocks is None:
            self.read_entries((low - 1) * BLOCK, BLOCK, block, wait)
        else:
            cached = self.cached_block(low - 1, blocks, wait)
            entries = cached
        n = ks_index_upper_bound(entries, BLOCK, field, target)
        if n > 0:
            memcpy(floor, entries + (n - 1) * self._entry_size, self._entry_size)
        return (low - 1) * BLOCK + n

    cdef bytes cached_block(self, size_t number, dict blocks, bint wait):
        global last_version
        cdef uint8_t block[BLOCK_BYTES]
        if self._version == 0:
            last_version += 1
            self._version = last_version
        key = self._version << 24 | <int64_t> number
        cached = blocks.get(key)
        if cached is None:
            self.read_entries(number * BLOCK, BLOCK, block, wait)
            if len(blocks) >= MAX_CACHED_BLOCKS:
                blocks.clear()
            cached = blocks[key] = block[: BLOCK * self._entry_size]
        return cached

    cdef int copy_entry(self, size_t n, uint8_t *into, bint wait) except -1:
        if n >= self._tail_first + self._tail_count:
            raise CorruptIndexError(f"{self.path} has no entry {n}")
        if n >= self._tail_first:
            memcpy(into, self._tail + (n - self._tail_first) * self._entry_size, self._entry_size)
            return 0
        return self.read_entries(n, 1, into, wait)

    cdef int64_t relative(self, int64_t offset) except -1:
        if not 0 <= offset - self.base_offset <= INT32_MAX:
            raise ValueError(f"offset {offset} does not fit {self.path} with base offset {self.base_offset}")
        return offset - self.base_offset

    # Cutting

    cdef int truncate_to_entries(self, size_t entries) except -1:
        if not self.writable:
            raise ValueError(f"{self.path} is read-only")
        if entries >= self._tail_first + self._tail_count:
            return 0
        self._version = 0
        if entries < self._tail_first or (entries == self._tail_first and entries > 0):
            self.load_tail(entries, True)
            if self._fence_count * BLOCK > self._tail_first:
                self._fence_count = self._tail_first // BLOCK
        else:
            self._tail_count = entries - self._tail_first
        if self._written > entries:
            self._written = entries
        # Truncate the file at once, because entries that point behind the end of the log must not come back after a
        # crash.
        self.write_pending()
        self.after_change()
        return 0

    def truncate_to(self, int64_t offset):
        """Removes the entries with an offset >= `offset`, also from the file."""
        cdef uint8_t floor[12]
        cdef size_t n
        self.load()
        n = self.upper_bound(self.offset_field(), offset - self.base_offset, floor, True)
        if n > 0 and ks_index_value(floor, 0, self.offset_field()) == offset - self.base_offset:
            n -= 1
        self.truncate_to_entries(n)

    def truncate(self):
        """Removes all entries."""
        self.load()
        self.truncate_to_entries(0)

    def reset(self):
        """Removes all entries without reading the file, so that the index can be rebuilt. Reopens a closed index."""
        if not self.writable:
            raise ValueError(f"{self.path} is read-only")
        cdef FileHandle handle = open_handle(self.path, WRITE_FLAGS) if self._handle is None else self._handle
        truncate_file(handle, self.path, 0)
        self._file_size = self._version = 0
        self._written = self._tail_first = self._tail_count = self._fence_count = 0
        self._loaded = True
        self._closed = False
        self.after_change()
        swap_handle(self, None)

    # The file

    cdef bint has_room(self, size_t more):
        """True if `more` entries fit."""
        return <int64_t> ((self._tail_first + self._tail_count + more) * self._entry_size) <= self.max_bytes

    cdef bint is_filled(self) except -1:
        self.load()
        return not self.has_room(1)

    @property
    def is_full(self):
        return self.is_filled()

    cdef int check_size(self) except -1:
        if self._file_size % <int64_t> self._entry_size != 0:
            raise CorruptIndexError(
                f"{self.path} has {self._file_size} bytes, which is not a multiple of {self._entry_size}"
            )
        return 0

    @property
    def entries(self):
        self.load()
        return self._tail_first + self._tail_count

    @property
    def max_entries(self):
        return self.max_bytes // <int64_t> self._entry_size

    @property
    def size_in_bytes(self):
        self.load()
        return (self._tail_first + self._tail_count) * self._entry_size

    @property
    def has_unwritten_entries(self):
        return self._loaded and self._written < self._tail_first + self._tail_count

    def copy(self):
        """A read-only index for another thread, which also has the entries that are only in memory."""
        cdef Index copy = type(self)(self.path, self.base_offset, self.max_bytes, False)
        cdef size_t n
        if self._loaded and self._tail_count:
            copy.reserve(self._tail_count)
            memcpy(copy._tail, self._tail, self._tail_count * self._entry_size)
            for n in range(self._fence_count):
                copy.add_fence(self._fences[n])
            copy._tail_first, copy._tail_count = self._tail_first, self._tail_count
            copy._written, copy._file_size, copy._loaded = self._written, self._file_size, True
            copy.after_change()
        return copy

    def resize(self, int64_t max_bytes):
        self.max_bytes = max_bytes

    def flush(self, bint sync=True):
        """Writes new entries to the file, and with `sync` calls fdatasync. Raises OSError."""
        cdef FileHandle handle
        cdef int64_t status
        if not self.writable or not self._loaded:
            return
        self.write_pending()
        if sync:
            handle = self.opened()
            with nogil:
                status = ks_file_sync(handle.fd)
            raise_status(status, self.path)
            swap_handle(self, None)

    def release_descriptor(self):
        """Closes the descriptor until the next use. Entries in memory are kept."""
        swap_handle(self, None)

    def release_unwritten(self):
        swap_handle(self, None)  # It is never kept after a write.

    def release(self):
        """Writes pending entries without fsync, then closes the descriptor and frees the memory until the next use."""
        if self._loaded and self.writable and not self._closed:
            self.write_pending()
        self.forget()

    cdef void forget(self):
        free(self._tail)
        free(self._fences)
        self._tail = NULL
        self._fences = NULL
        self._tail_first = self._tail_count = self._tail_capacity = 0
        self._fence_count = self._fence_capacity = 0
        self._version = 0
        self._loaded = False
        swap_handle(self, None)

    def close(self):
        if not self._closed:
            self.release()
            self._closed = True

    def rename(self, path):
        path = os.fspath(path)
        os.rename(self.path, path)
        self.path = path

    def delete(self):
        """Closes the index without writing, and deletes the file. False if it did not exist."""
        self.forget()
        self._closed = True
        try:
            os.unlink(self.path)
        except FileNotFoundError:
            return False
        return True

    def __repr__(self):
        return f"{type(self).__name__}({self.path!r}, base_offset={self.base_offset})"
