"""`process=True`: one child process runs the brokers, and the test's process forwards calls to them.

In the test's process, this package uses nothing that tests commonly replace: no `threading`, `time`, `socket`,
`subprocess` or functions of `os`. It calls the built-in modules below them, such as `posix`.

In dependency order: threads, channel, forwarding, logs, process, serving.
"""

import sys

# pytest imports this at its start, before a test can patch it.
EXECUTABLE = sys.executable
