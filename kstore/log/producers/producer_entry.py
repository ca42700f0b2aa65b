"""State of one producer in one partition: epoch, last five batches, open transaction (ProducerStateEntry.java,
BatchMetadata.java, TxnMetadata.java)."""

from kstore._native.log.producers import CompletedTxn as CompletedTxn
from kstore._native.log.producers import OpenTxn as OpenTxn
from kstore._native.log.producers import ProducerEntry as ProducerEntry

MAX_SEQUENCE = 2**31 - 1
