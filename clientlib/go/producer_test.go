// Compares the size of a frame with keys with the table that all libraries share.

package hillock

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestKeyedFramesFollowTheTable(t *testing.T) {
	table, err := os.ReadFile("../../tests/golden/keyed_frames.txt")
	if err != nil {
		t.Fatal(err)
	}

	for _, line := range strings.Split(strings.TrimSpace(string(table)), "\n") {
		var limit, head, tasks int
		if _, err := fmt.Sscan(line, &limit, &head, &tasks); err != nil {
			t.Fatal(err)
		}
		if got := keyedTasksMax(limit, head); got != tasks {
			t.Errorf("%s: got %d tasks", line, got)
		}
	}
}
