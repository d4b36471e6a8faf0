"""scenarios_celery_slow_links.py BUILD_DIR [TEST...]: a Celery application and its worker on a slow link."""

import random

from broker import Broker, equal, main
from celery_site import Site
from slow_draws import WAIT_S
from slow_link import SlowLink

TIMEOUT_S, TRANSFER_S = 5, 8


def an_argument_and_a_result_outlast_the_timeout(scratch):
    broker, text = Broker(scratch / "data", heartbeat="5s", frame_timeout="5s"), random.Random(1).randbytes(200_000).hex()
    link = SlowLink(broker.port, len(text) / TRANSFER_S)
    with Site(scratch, broker, link.url.replace("tcp", "hillock"), broker_transport_options={"timeout": TIMEOUT_S},
              result_backend_transport_options={"timeout": TIMEOUT_S}) as site:
        site.worker()
        equal(site.app.send_task("echo", [text]).get(timeout=WAIT_S) == text, True, "the result is whole")

    once = len(text) * (4 / 3 + 1)  # the argument is in base64
    equal(link.passed["up"] < once + len(text) / 2, True, f"both travel once: {link.passed}")


main([an_argument_and_a_result_outlast_the_timeout])
