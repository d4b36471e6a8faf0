// Runs the tests of calls, events, blobs, administration and the outbox in one process, because one for each file costs more than they do.
import "./api/admin.js";
import "./api/blobs.js";
import "./api/calls.js";
import "./api/events.js";
import "./api/outbox.js";
