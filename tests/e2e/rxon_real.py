"""A worker on the rxon package, release 1.0b3: it does one task, is stopped in the second, and fails the third.

Usage: rxon_real.py URL TOKEN. Ends with 77 where that release is not installed."""

import asyncio
import importlib
import logging
import sys

try:
    rxon, m, constants = map(importlib.import_module, ("rxon", "rxon.models", "rxon.constants"))
except ImportError:
    sys.exit(77)


async def work(url: str, token: str) -> None:
    link = rxon.create_transport(url, "w1", token)
    await link.connect()
    command = asyncio.ensure_future(anext(link.listen_for_commands()))
    await link.register(m.WorkerRegistration(
        "w1", "gpu-box", ["echo", "resize"], m.Resources(2, 8, m.GPUInfo("NVIDIA A100", 80)), {"python": "3.11"},
        [m.InstalledModel("llama", "3")], m.WorkerCapabilities("box", "192.0.2.1", {"echo": 0.5})))
    task = await link.poll_task()
    assert (await link.refresh_token()).access_token != token
    assert await link.send_heartbeat(m.Heartbeat("w1", "busy", 0.5, [task.task_id], ["echo", "resize"], ["llama"])) == {"status": "ok"}
    for _ in range(2):
        assert await link.send_result(m.TaskResult(task.job_id, task.task_id, "w1", "success", task.params))
    task = await link.poll_task()
    while not await link.send_progress(m.ProgressUpdatePayload("progress_update", task.task_id, task.job_id, 0.5, "half")):
        await asyncio.sleep(0.01)
    assert await command == m.WorkerCommand("cancel_task", task.task_id, task.job_id)
    assert await link.send_result(m.TaskResult(task.job_id, task.task_id, "w1", "cancelled"))
    task = await link.poll_task()
    assert await link.send_result(m.TaskResult(task.job_id, task.task_id, "w1", "failure", error=m.TaskError("PERMANENT_ERROR", "no good")))
    await link.close()


logging.basicConfig(level=logging.WARNING)
if constants.PROTOCOL_VERSION != "1.0b3":
    sys.exit(77)
asyncio.run(work(*sys.argv[1:]))
