"""The content of the directory of format 11, for its writer and the tests."""

# The topic had KEPT and REMOVED in its journal. A truncation voided REMOVED, and LATER followed. After the power cut
# the segment has only KEPT.
TOPIC = "t"
KEPT = [b"kept %d" % number for number in range(3)]
REMOVED = [b"removed %d" % number for number in range(3)]
LATER = [b"later %d" % number for number in range(2)]
