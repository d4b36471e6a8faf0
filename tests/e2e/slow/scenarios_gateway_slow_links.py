"""scenarios_gateway_slow_links.py BUILD_DIR [TEST...]: a slow link behind the gateway, and one in front of it."""

from broker import HILLOCK, Broker, Process, equal, main
from gateway import Gateway
from slow_draws import holds, payloads_arrive_whole_and_travel_once
from slow_link import SlowLink
from slow_peers import DEFAULT_TIMEOUT_S, gateway_peer, http_peer


def the_timeout_of_the_gateway_allows_for_transfers(scratch):
    payloads_arrive_whole_and_travel_once(scratch, gateway_peer, ["submit"], connections=2)  # it uploads a blob in a second one


def slow_requests_outlast_the_timeouts_of_the_gateway(scratch):
    def gateway_of(broker):
        return Gateway(broker.url, "--timeout", "2s", "--read-timeout", "2s").port

    payloads_arrive_whole_and_travel_once(scratch, http_peer, ["submit", "call"], port_of=gateway_of)


def a_payload_is_read_back_over_a_slow_link(scratch):
    broker, line = Broker(scratch / "data", heartbeat="5s"), "r" * 900_000
    (scratch / "line").write_text(line)
    task = broker.run("submit", "slow.Stored", "--file", scratch / "line", "-o", "id").strip()
    link = SlowLink(broker.port, len(line) / (1.2 * DEFAULT_TIMEOUT_S))
    gateway = Gateway(link.url)
    reader = Process([HILLOCK, "--server", link.url, "task", "payload", task])

    holds(gateway.ask("GET", f"/v1/tasks/{task}/payload").body.decode(), line, "the gateway's answer")
    equal(reader.end(), 0, reader.text)
    holds(reader.output(), line, "the command's output")


main([the_timeout_of_the_gateway_allows_for_transfers, slow_requests_outlast_the_timeouts_of_the_gateway,
      a_payload_is_read_back_over_a_slow_link])
