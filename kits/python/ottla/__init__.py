"""A real Kafka broker for tests: `start()` one, or use the pytest fixture `ottla_broker`."""

from ._broker import Broker, start
from ._process import OttlaError, binary
from ._types import Item, Match, Record, Request, StoredRecord, Sweep

__all__ = ["Broker", "Item", "Match", "OttlaError", "Record", "Request", "StoredRecord", "Sweep", "binary", "start"]
