"""A worker on the rxon package, any release from 1.0b1 to 1.0b13: it does one task, is stopped in the second, and fails the third.

Usage: rxon_real.py URL TOKEN [CA CERTIFICATE KEY]. Ends with 77 where the package is not installed."""

import asyncio
import importlib
import logging
import ssl
import sys

try:
    rxon, m, constants = map(importlib.import_module, ("rxon", "rxon.models", "rxon.constants"))
except ImportError:
    sys.exit(77)

BETA = int(constants.PROTOCOL_VERSION.partition("b")[2] or 1)
SKILLS = [m.SkillInfo(name) if BETA >= 4 else name for name in ("echo", "resize")]


def make(model, /, **fields):
    """Fills the fields that this release of the model has."""
    return model(**{name: value for name, value in fields.items() if name in model._fields})


def registration():
    card, machine = {"model": "NVIDIA A100\n", "memory_gb": 80}, {"max_concurrent_tasks": 2, "cpu_cores": 8, "ram_gb": 62.5}
    if BETA >= 4:
        devices = [make(m.HardwareDevice, type="gpu", properties={"memory_gb": 80}, **card)]
        resources = make(m.Resources, devices=devices, properties=machine if BETA >= 10 else None, **machine)
    else:
        resources = make(m.Resources, gpu_info=m.GPUInfo(card["model"], 80), **machine)
    models = [(m.InstalledArtifact if BETA >= 4 else m.InstalledModel)("llama", "3")]
    capabilities = m.WorkerCapabilities("box", "192.0.2.1", {"echo": 0.5}, extra={"ram_gb": 62.5} if BETA < 4 else None)
    return make(m.WorkerRegistration, worker_id="w1", worker_type="gpu-box", supported_tasks=SKILLS, supported_skills=SKILLS,
                resources=resources, installed_software={"python": "3.11"}, installed_models=models, installed_artifacts=models,
                capabilities=capabilities)


async def report_progress(link, task):
    if BETA < 4:
        return await link.send_progress(m.ProgressUpdatePayload("progress_update", task.task_id, task.job_id, 0.5, "half"))
    return await link.emit_event(m.WorkerEventPayload("e1", "w1", "w1", "progress", {"progress": 0.5}, bubbling_chain=[],
                                                      target_task_id=task.task_id))


async def finish(link, task, status, **fields):
    assert await link.send_result(m.TaskResult(job_id=task.job_id, task_id=task.task_id, worker_id="w1", status=status, **fields))


async def work(url, token, ca=None, *identity):
    tls = ca and ssl.create_default_context(cafile=ca)
    if tls:
        tls.load_cert_chain(*identity)
    link = rxon.create_transport(url, "w1", token, ssl_context=tls)
    await link.connect()
    commands = link.listen_for_commands()
    command = asyncio.ensure_future(anext(commands))
    await link.register(registration())
    task = await link.poll_task()
    assert (BETA < 3 and not tls) or (await link.refresh_token()).access_token != token  # earlier ones ask without their token
    assert await link.send_heartbeat(make(m.Heartbeat, worker_id="w1", status="busy", load=0.5, usage=None, current_tasks=[task.task_id],
                                          supported_tasks=SKILLS, supported_skills=SKILLS, hot_cache=["llama"]))
    for _ in range(2):
        await finish(link, task, "success", data={"size": len(task.params["picture"])})
    task = await link.poll_task()
    while link._ws_connection is None or not await report_progress(link, task):
        await asyncio.sleep(0.01)
    assert await command == m.WorkerCommand("cancel_task", task.task_id, task.job_id)
    await finish(link, task, "cancelled")
    await finish(link, await link.poll_task(), "error", error=m.TaskError("PERMANENT_ERROR", "no good"))
    await link.close()
    await commands.aclose()


logging.basicConfig(level=logging.WARNING)
asyncio.run(work(*sys.argv[1:]))
