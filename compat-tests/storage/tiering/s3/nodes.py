"""A cluster of separate processes. Its ports are free only in the suite's own network."""

from concurrent.futures import ThreadPoolExecutor

from history import options
from local_broker import Broker, RunningBroker

LAYOUTS = {"three_nodes": ["broker,controller"] * 3, "separate_controller": ["broker"] * 3 + ["controller"]}
LISTENERS = {"broker": "PLAINTEXT://127.0.0.1:2100{}", "controller": "CONTROLLER://127.0.0.1:2200{}"}


class Nodes(RunningBroker):
    def __init__(self, layout: list[str], data_option: str, *arguments: str) -> None:
        super().__init__()
        roles = dict(enumerate(layout, 1))
        voters = ",".join(f"{node}@127.0.0.1:2200{node}" for node in roles if "controller" in roles[node])

        def start(node: int) -> Broker:
            listeners = ",".join(LISTENERS[role].format(node) for role in roles[node].split(","))
            settings = {"node.id": node, "process.roles": roles[node], "listeners": listeners, "controller.quorum.voters": voters}
            settings |= {"controller.listener.names": "CONTROLLER", "ottla.http.port": -1, "ottla.registry.port": 0}
            broker = self.enter_context(Broker(f"{data_option}/{node}", *options(settings), *arguments))
            # Without a quorum, the last ones would take long to stop.
            self.callback(broker.kill)
            return broker

        try:
            with ThreadPoolExecutor(len(roles)) as pool:
                self.brokers = [it for it in pool.map(start, roles) if it.ready["bootstrap"]]
        except BaseException:
            self.close()
            raise

    @property
    def ready(self) -> dict:
        return self.brokers[0].ready | {"bootstrap": ",".join(it.bootstrap for it in self.brokers)}

    def kill(self) -> None:
        self.close()
