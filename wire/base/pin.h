/* wire/base/pin.h: bytes of the file "lock" in a data directory on which processes hold readers' locks (fcntl, those of open files): who
 * copies the directory of a broker that runs, and who looks for that before it removes anything. See docs/diskformat.md. */
#pragma once

enum { LOCK_PIN = 1, LOCK_LOOKS = 2 };

#define BACKUP_MARK "backup" /* an empty file in a copy of a store: see storage/log/rewind.h */
