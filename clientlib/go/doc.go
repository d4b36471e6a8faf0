// Package hillock is the Go client of Hillock, a message broker for durable tasks, calls and events.
//
// [Connect] returns a [Client]. One client is enough for a program: it is safe for concurrent use, reconnects by itself, and follows the
// leader of a cluster.
//
// # Tasks
//
// [Define] names a task type and gives it an input and an output type. Producers and workers share that value.
// [TaskType.Submit] stores a task durably, and [Task.Result] waits for its output. [TaskType.Handle] registers a handler with a
// [Worker]. A task can run more than once, so make handlers idempotent. [TaskType.Schedule] makes the broker submit a task periodically.
//
// [TaskType.SubmitTx] writes a task to the outbox in your PostgreSQL transaction, so that it exists exactly if that commits.
//
// # Durable steps
//
// A handler that wraps its work in [Step] goes on where it stopped after a crash. It can wait for days without a worker, with [Sleep],
// [Receive], and [WaitAll] or [WaitAny] for the children of [TaskType.SubmitChild]. [TestWorker] runs such a handler in a unit test.
//
// # Calls
//
// Every handler also answers calls. [TaskType.Call] and [TaskType.Stream] run it at once, and nothing is stored or retried.
//
// # Events
//
// [Client.Publish] sends an event to everyone who has used [Subscribe] with a matching pattern.
//
// # Large content
//
// Inputs, outputs and events that are too large for a frame travel as blobs automatically. For content that should not be held in memory,
// use [Client.PutBlob] and [Client.OpenBlob], and pass the [Blob].
//
// # Contexts and errors
//
// An operation whose context has no deadline is limited by Config.Timeout, except for the waits for a task's result and for the next
// event. Errors match their [Code] with errors.Is, as in errors.Is(err, hillock.ErrNotFound), and errors.As gives you the [Error].
//
// The package [hillock.invalid/hillock/hillocktest] starts a real broker for your tests.
package hillock
