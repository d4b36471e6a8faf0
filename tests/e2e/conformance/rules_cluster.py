"""Clusters: section 17 of docs/protocol.md."""

from broker import wait_until
from cluster import Cluster
from rules import Client, Table, World, code, pick, rule, same, specs
from wire import frame

OVERLAP = 1 << 34


def greet(w: World, cluster: Cluster, name: str, features: int = 15, url: str = "") -> tuple[Client, Table]:
    c = Client(int(cluster.url(name).rsplit(":", 1)[1]), hello=False, host=cluster.hosts[name])
    w.clients.append(c)
    c.send("HELLO", versions=[1], features=features, session=c.session, url=url)
    return c, c.expect("WELCOME", "ERROR")


@rule("17.1 17.2 17.3")
def the_leader_serves_and_the_others_relay_or_say_where_it_is(w: World, alone: Client) -> None:
    same(bool(alone.welcome["nodes"]), False)
    cluster = Cluster(w.data.parent, cluster_election="2s").start()
    cluster.lead("b")
    cluster.whole()
    c, welcome = greet(w, cluster, "b")
    same(pick(welcome, "nodes heartbeat_ms"), (cluster.urls("bac"), 4000))
    for dialled in ("", "tcp://balancer.example:4333"):
        same(pick(greet(w, cluster, "a", url=dialled)[1], "node nodes"), ("b", cluster.urls("bac")))
    refusal = greet(w, cluster, "a", url=cluster.url("a"))[1]
    same((code(refusal), bool(refusal["fatal"]), refusal["nodes"]), ("UNAVAILABLE", True, cluster.urls("bca")))
    same(refusal["store"], welcome["store"])
    asker = greet(w, cluster, "a", 31)[0]
    reply = asker.do("ClusterShow")
    same((reply["count"], [row["role"] for row in specs(reply, "MemberInfo")]), (1, ["follower", "leader", "follower"]))
    asker.send("REQUEST", verb=6)
    same(code(asker.expect("ERROR", "REPLY")), "WRONG_STATE")
    same(c.do("ClusterCordon", "c")["text"], "b")
    same([bool(row["cordoned"]) for row in specs(c.do("ClusterShow"), "MemberInfo")], [False, False, True])
    same(c.do("ClusterUncordon", "c")["text"], "b")
    same(c.do("ClusterTransfer", "c")["text"], "c")
    same(c.expect("GOODBYE")["nodes"], cluster.urls("cab"))
    wait_until(lambda: cluster.leader() == "c", "c leads")
    later = greet(w, cluster, "c")[1]
    same((later["store"], later["epoch"] > welcome["epoch"]), (welcome["store"], True))
    cluster.end("abc")


@rule("3.7")
def only_a_cluster_invites_attempts_that_overlap(w: World, _: Client) -> None:
    same(w.client(series=1).welcome["features"] & OVERLAP, 0)

    cluster = Cluster(w.data.parent, cluster_election="2s", cluster_advertise='"none"').start()
    cluster.whole()
    for name in cluster.names:  # the followers relay
        for series, wanted in (1, OVERLAP), (0, 0):
            with Client(cluster.port + cluster.names.index(name), host=cluster.hosts[name], series=series) as c:
                same(c.welcome["features"] & OVERLAP, wanted)
    cluster.end("abc")


@rule("3.7")
def pings_may_follow_a_hello_before_its_answer(w: World, _: Client) -> None:
    cluster = Cluster(w.data.parent, cluster_election="2s").start()
    leader = cluster.whole()
    for name in cluster.names:  # the followers relay
        with Client(cluster.port + cluster.names.index(name), host=cluster.hosts[name], hello=False) as c:
            c.socket.sendall(frame("HELLO", {"versions": [1], "session": c.session}) + frame("PING", {"echo": 7}))
            same((c.expect("WELCOME")["node"], c.expect("PONG")["echo"]), (leader, 7))

            late = Client(cluster.port + cluster.names.index(leader), host=cluster.hosts[leader], hello=False)
            late.socket.sendall(frame("HELLO", {"versions": [1], "session": c.session}) + frame("PING", {}))
            same(code(late.expect("ERROR")), "DUPLICATE_SESSION")
            late.close()
            c.sync()
    cluster.end("abc")


@rule("17.4")
def a_relayed_client_that_moves_keeps_its_connection(w: World, _: Client) -> None:
    cluster = Cluster(w.data.parent).start()
    cluster.lead("b")
    cluster.whole()
    c = greet(w, cluster, "a", 15 | 2048)[0]
    c.do("ClusterTransfer", "c")
    for stage in 1, 2:
        same(c.expect("MOVE")["stage"], stage)
        c.send("MOVE", stage=stage)
    same(bool(c.expect("GOODBYE")["stay"]), True)
    c.send("PING", echo=1)
    c.send("HELLO", versions=[1], features=15 | 2048, session=c.session, resume=True)
    same(c.expect("WELCOME", "PONG", "ERROR")["node"], "c")
    cluster.end("abc")
