"""The holder of ../lifetime.py. Its forked child lives on after a `kill -9`, until stdin ends."""

import gc
import os
import sys

import ottla

data_dir = ottla.start().ready["data_dir"]
gc.collect()
if os.fork():
    print(data_dir, flush=True)
sys.stdin.read()
