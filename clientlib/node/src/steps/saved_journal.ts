// Checks a handler against a journal that `hillock task journal` has saved. No step runs, and nothing is stored.

import { errorOf, invalid, messageOf } from "../errors.js";
import { ErrorCode, StepKind } from "../wire/index.js";
import { decodeEntries, type Entry } from "./entries.js";
import type { Replay } from "./replay.js";

export interface SavedJournal {
  id: string;
  codeVersion: number;
  input: Uint8Array;
  headers: { name: string; value: string }[];
  entries: Entry[];
}

/** The file starts with records of no kind: one for the task, and one for each of its headers. */
export function readSavedJournal(data: Uint8Array, type: string): SavedJournal {
  if (!(data instanceof Uint8Array)) throw invalid("pass the journal as bytes, such as the result of readFileSync without an encoding");

  const damaged = (): Error => invalid("this is no complete journal; save one with hillock task journal ID > FILE");
  let records;
  try {
    records = decodeEntries(data);
  } catch {
    throw damaged();
  }

  const [task, ...headers] = records.filter(({ kind }) => kind === StepKind.None);
  const entries = records.slice(headers.length + 1);
  if (!task || entries.some(({ kind }) => kind === StepKind.None)) throw damaged();
  if (task.name !== type) throw invalid(`the journal belongs to a task of the type ${task.name}, and not ${type}`);

  const asText = ({ name, value }: Entry): SavedJournal["headers"][number] => ({ name, value: Buffer.from(value).toString() });
  return { id: String(task.ref), codeVersion: task.durationMs, input: task.value, headers: headers.map(asText), entries };
}

/**
 * Call it when the delivery has ended. `thrown` has the handler's own error, which often says why it has stopped short.
 * @internal
 */
export function checkAllReached({ unreached: { first } }: Replay, thrown: { error: unknown } | undefined): void {
  if (first === undefined) return;

  const missed = `step "${first}": the journal has it, but the function does not reach it`;
  if (!thrown) throw errorOf(ErrorCode.Permanent, missed);
  throw Object.assign(errorOf(ErrorCode.Permanent, `${missed}; it has thrown: ${messageOf(thrown.error)}`), { cause: thrown.error });
}
