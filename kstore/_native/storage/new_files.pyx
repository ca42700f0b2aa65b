"""Creates the files of a log with its owner, group and mode, because several users may write it, root among them.

The model is the `.lock` of the log directory. Without one it is a segment, or else the directory itself.

Always true:
- A new log is closed to the users outside its group, whatever the umask is.
- Rights are set only through the descriptor of a file that the same call has created.
- A file or log directory that is meant for other users has its permissions before it has its name.
- Root writes through no symbolic link that another user can have placed.
"""

import errno
import os
import re
import stat
from collections import namedtuple
from contextlib import suppress

from kstore._native.system import calls

cdef extern from * nogil:
    """
    #include <fcntl.h>
    #if !KS_PORTABLE
    #include <sys/syscall.h>
    #include <unistd.h>
    #define rename_no_replace(at, old, new) syscall(SYS_renameat2, at, old, at, new, 1)
    #else
    #define rename_no_replace(at, old, new) (-1)
    #endif
    """
    int AT_FDCWD
    long rename_no_replace(int directory, const char *old, const char *new)

LOCK_FILE = ".lock"
PARTITION = re.compile(r".+-\d+(\.\w+-\w+)?")

cdef int DIRECTORY_FLAGS = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC
cdef int FILE_MODE = 0o640, DIRECTORY_MODE = 0o770
cdef int GROUP_MAY_WRITE = stat.S_IRGRP | stat.S_IWGRP

# -1 leaves an id as it is. Without `is_exact` the mode is added, if the umask lets the group read.
Rights = namedtuple("Rights", ["uid", "gid", "mode", "is_exact"])

# Their names may look like a partition's, and a link to one is the operator's.
cdef set log_directories = set()
# The permissions that the umask removes from new files, as far as they are known. -1 before the first file.
cdef int masked_mode = -1


def note_log_directory(str path not None):
    log_directories.add(path)


def open_file(path, int flags, like=None):
    """As `os.open`, for writing. O_TRUNC makes a new file. `like` is the status of another model."""
    flags |= os.O_CLOEXEC
    if not flags & (os.O_EXCL | os.O_TRUNC):
        try:
            return open_existing(path, flags & ~os.O_CREAT)
        except FileNotFoundError:
            if not flags & os.O_CREAT:
                raise
    try:
        return create(path, flags, like)
    except FileExistsError:
        if flags & os.O_EXCL:
            raise
    if not flags & os.O_TRUNC:
        return open_existing(path, flags)
    with suppress(FileNotFoundError):
        os.unlink(path)
    return open_file(path, flags, like)


cdef int open_existing(path, int flags) except -1:
    if flags & os.O_NOFOLLOW or os.geteuid():
        return os.open(path, flags, FILE_MODE)
    try:
        return os.open(path, flags | os.O_NOFOLLOW, FILE_MODE)
    except OSError as error:
        if error.errno != errno.ELOOP:
            raise
    check_link(path)
    return os.open(path, flags, FILE_MODE)


cdef int create(path, int flags, like) except -1:
    directory, name = os.path.split(path)
    rights = rights_in(directory, name == LOCK_FILE) if like is None else rights_of(like)
    flags |= os.O_CREAT | os.O_EXCL
    if not (os.geteuid() == 0 and is_partition(directory) and is_exposed(directory, rights)):
        return create_with_rights(path, None, flags, rights)
    parent = open_partition(directory)
    try:
        return create_with_rights(name, parent, flags, rights)
    except OSError as error:
        error.filename = path
        raise
    finally:
        os.close(parent)


cdef int create_with_rights(path, parent, int flags, rights) except -1:
    """`path` is relative to the descriptor `parent`, unless that is None."""
    cdef int mode = rights.mode if rights.is_exact else FILE_MODE
    if not path.endswith(".tmp") and would_shut_out(rights) and link_new_file(path, parent, mode, rights):
        return os.open(path, flags & ~(os.O_CREAT | os.O_EXCL | os.O_TRUNC) | os.O_NOFOLLOW, dir_fd=parent)
    cdef int descriptor = os.open(path, flags, mode, dir_fd=parent)
    set_rights(descriptor, rights)
    return descriptor


cdef bint would_shut_out(rights) except -1:
    """True if a user of the log may be unable to open a new file until `set_rights` has run."""
    global masked_mode
    if masked_mode < 0:
        masked_mode = calls.umask()
    if rights.uid not in (-1, os.geteuid()) or rights.gid not in (-1, os.getegid()):
        return True
    return rights.mode & masked_mode != 0


cdef bint link_new_file(path, parent, int mode, rights) except -1:
    """Creates an empty file under a temporary name first. False if the file system cannot link it."""
    temporary = temporary_name(path)
    try:
        descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode, dir_fd=parent)
    except OSError:
        return False  # The caller's own attempt reports the error with the right name.
    try:
        set_rights(descriptor, rights)
        # A rename is better than a link, after which a kill would leave a second name that keeps the file's space.
        old, new = os.fsencode(temporary), os.fsencode(path)
        if rename_no_replace(AT_FDCWD if parent is None else parent, old, new) < 0:
            os.link(temporary, path, src_dir_fd=parent, dst_dir_fd=parent, follow_symlinks=False)
    except OSError:
        return False
    finally:
        os.close(descriptor)
        with suppress(OSError):
            os.unlink(temporary, dir_fd=parent)
    return True


cdef object temporary_name(path):
    return os.path.join(os.path.dirname(path), f".kstore_new.{os.urandom(8).hex()}.tmp")


cdef bint is_exposed(directory, rights) except -1:
    return rights.uid or rights.mode & 0o022 or os.path.islink(directory)


cdef int open_partition(directory) except -1:
    """Another user may replace the directory by a link at any moment."""
    try:
        return os.open(directory, DIRECTORY_FLAGS)
    except NotADirectoryError:
        check_link(directory)
        if os.stat(os.path.dirname(directory)).st_uid:
            raise
        return os.open(directory, DIRECTORY_FLAGS & ~os.O_NOFOLLOW)


def make_directory(path):
    """Creates the directory of a partition. Raises OSError."""
    rights = for_directory(rights_in(os.path.dirname(path), False))
    os.mkdir(path, rights.mode if rights.is_exact else DIRECTORY_MODE)
    adopt_directory(path, rights)


def make_log_directory(path):
    """As `os.makedirs` with `exist_ok`. A new directory is open to the owner and the group of the one above."""
    parent = os.path.dirname(os.path.abspath(path))
    if not os.path.exists(parent):
        make_log_directory(parent)
    rights = rights_of_directory(parent)
    try:
        if (rights.uid > 0 or rights.mode) and not os.path.lexists(path):
            make_adopted_directory(os.path.abspath(path), for_directory(rights))
        else:
            os.mkdir(path, DIRECTORY_MODE)
    except OSError as error:
        if not os.path.isdir(path):
            error.filename = path
            raise


cdef int make_adopted_directory(path, rights) except -1:
    """Another process may create files as soon as the directory has its name, and they get its rights."""
    os.mkdir(temporary := temporary_name(path), DIRECTORY_MODE)
    try:
        adopt_directory(temporary, rights)
        # A plain rename would replace the empty directory that another process has just created.
        old, new = os.fsencode(temporary), os.fsencode(path)
        if rename_no_replace(AT_FDCWD, old, new) < 0:
            if os.path.lexists(path):
                raise FileExistsError(errno.EEXIST, os.strerror(errno.EEXIST), path)
            os.rename(temporary, path)
    except BaseException:
        with suppress(OSError):
            os.rmdir(temporary)
        raise
    return 0


cdef int adopt_directory(path, rights) except -1:
    """No call creates a directory and opens it. So it counts as the new one if it is this user's, and is empty."""
    descriptor = os.open(path, DIRECTORY_FLAGS)
    try:
        if os.fstat(descriptor).st_uid == os.geteuid() and not os.listdir(descriptor):
            set_rights(descriptor, rights)
    finally:
        os.close(descriptor)
    return 0


def check_link(path):
    """Raises PermissionError if this is root, and the path is a link that another user can have placed."""
    if os.geteuid() == 0 and os.path.islink(path) and (os.lstat(path).st_uid or os.stat(os.path.dirname(path)).st_uid):
        raise PermissionError(errno.EPERM, "root does not follow another user's symbolic link; run as that user", path)


# --- rights ---


def rights_of(status):
    return Rights(status.st_uid, status.st_gid, status.st_mode & 0o666 | 0o600, True)


def set_rights(int descriptor, rights):
    """Sets each as far as the user, its namespace and the file system allow it."""
    global masked_mode
    try:
        status = os.fstat(descriptor)
    except OSError:
        return
    cdef int old_mode = stat.S_IMODE(status.st_mode)
    cdef int mode = old_mode
    if rights.is_exact:
        mode = rights.mode | old_mode & stat.S_ISGID
    elif old_mode & stat.S_IRGRP:
        mode |= rights.mode
    if rights.gid not in (-1, status.st_gid):
        with suppress(OSError):
            os.fchown(descriptor, -1, rights.gid)
    if mode != old_mode:
        if masked_mode >= 0:  # The program may have changed its umask.
            masked_mode |= mode & ~old_mode
        with suppress(OSError):
            os.fchmod(descriptor, mode)
    if rights.uid not in (-1, status.st_uid):
        with suppress(OSError):
            os.fchown(descriptor, rights.uid, -1)


cdef bint is_partition(directory) except -1:
    return PARTITION.fullmatch(directory.rpartition("/")[2]) is not None and directory not in log_directories


cdef object rights_in(directory, bint is_for_lock):
    directory = directory or "."
    if is_for_lock:
        model = first_segment_below(directory)
    else:
        model = regular_file(f"{directory}/{LOCK_FILE}")
        if model is None and is_partition(directory):
            model = regular_file(os.path.join(os.path.dirname(directory), LOCK_FILE))
    return rights_of_directory(directory) if model is None else rights_of(model)


cdef object for_directory(rights):
    return rights._replace(mode=rights.mode | (rights.mode & 0o444) >> 2)


cdef object rights_of_directory(directory):
    status = os.stat(directory)
    # A group that may replace the files of a directory may also write them.
    cdef bint is_shared = status.st_mode & (stat.S_IWGRP | stat.S_ISVTX) == stat.S_IWGRP
    if os.geteuid() == 0:
        return Rights(status.st_uid, status.st_gid, GROUP_MAY_WRITE * is_shared, False)
    return Rights(-1, status.st_gid, GROUP_MAY_WRITE, False) if is_shared else Rights(-1, -1, 0, False)


cdef object regular_file(path):
    try:
        status = os.lstat(path)
    except OSError:
        return None
    return status if stat.S_ISREG(status.st_mode) else None


cdef object first_segment_below(directory):
    """A restored backup has segments, and no lock."""
    for partition in os.listdir(directory):
        if is_partition(partition):
            with suppress(OSError):
                for name in os.listdir(f"{directory}/{partition}"):
                    if name.endswith(".log"):
                        return regular_file(f"{directory}/{partition}/{name}")
    return None
