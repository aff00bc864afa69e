#!/bin/bash
# run.sh HOST:PORT [NUMBERS] : of librdkafka's own broker tests these, or 45 that do not depend on load or on Kafka's
# shell tools
numbers=0001,0002,0003,0005,0007,0008,0011,0012,0013,0014,0016,0019,0020,0021,0022,0029,0031,0034,0035,0036,0039,0040
numbers+=,0041,0042,0044,0048,0054,0056,0057,0060,0063,0064,0065,0067,0070,0073,0082,0083,0086,0090,0099,0110,0112,0130,0140
exec "$SUPPORT/librdkafka/run.sh" "$1" "${2:-$numbers}"
