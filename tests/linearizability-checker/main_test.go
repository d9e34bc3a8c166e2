package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

const (
	never   = "null"
	nothing = `"nothing"`
)

// An operation of a session on the node /n, as loadgen writes it.
func op(session, called int, returned, kind, fields string, err int, answer string) string {
	return fmt.Sprintf(`{"type":"op","client":%d,"session":%d,"called":%d,"returned":%s,"zxid":1,"err":%d,"ask":{%q:{"path":"/n"%s}},"answer":%s}`,
		session, session, called, returned, err, kind, fields, answer)
}

func createNode(session, called int, returned string, data string) string {
	return op(session, called, returned, "create", fmt.Sprintf(`,"data":%q,"ephemeral":false,"sequential":false`, data), 0,
		`{"created":["/n",{"version":0}]}`)
}

func setNode(session, called int, returned string, data string, expected, got int) string {
	return op(session, called, returned, "set", fmt.Sprintf(`,"data":%q,"version":%d`, data, expected), 0,
		fmt.Sprintf(`{"stat":{"version":%d}}`, got))
}

func syncNode(session, called int, returned string) string {
	return op(session, called, returned, "sync", "", 0, nothing)
}

func getNode(session, called int, returned, data string, version int) string {
	return op(session, called, returned, "get", `,"watch":false`, 0, fmt.Sprintf(`{"data":[%q,{"version":%d}]}`, data, version))
}

func TestHistories(t *testing.T) {
	tests := []struct {
		name    string
		status  int
		history []string
	}{
		{"in order", 0, []string{createNode(1, 1, "2", "a"), setNode(2, 3, "4", "b", 0, 1), syncNode(1, 5, "6"), getNode(1, 5, "7", "b", 1)}},
		{"a lost write", notLinearizable, []string{createNode(1, 1, "2", "a"), setNode(2, 3, "4", "b", 0, 1), syncNode(1, 5, "6"), getNode(1, 5, "7", "a", 0)}},
		{"a read beside the write", 0, []string{createNode(1, 1, "2", "a"), syncNode(1, 3, "4"), getNode(1, 3, "7", "a", 0), setNode(2, 3, "6", "b", 0, 1)}},
		{"a read without a sync may be old", 0, []string{createNode(1, 1, "2", "a"), setNode(2, 3, "4", "b", 0, 1), getNode(1, 5, "7", "a", 0)}},
		{"but not older than what the session's own write came after", notLinearizable, []string{createNode(1, 1, "2", "a"), setNode(2, 3, "4", "b", 0, 1),
			setNode(1, 5, "6", "c", 1, 2), getNode(1, 7, "8", "a", 0)}},
		{"two clients win the same comparison", notLinearizable, []string{createNode(1, 1, "2", "a"), setNode(1, 3, "6", "b", 0, 1), setNode(2, 4, "7", "c", 0, 1)}},
		{"a write without an answer comes late", 0, []string{createNode(1, 1, "2", "a"), setNode(2, 3, never, "b", -1, 0), syncNode(1, 5, "6"), getNode(1, 5, "7", "a", 0),
			syncNode(1, 8, "9"), getNode(1, 8, "10", "b", 1)}},
		{"but not twice", notLinearizable, []string{createNode(1, 1, "2", "a"), setNode(2, 3, never, "b", -1, 0), syncNode(1, 5, "6"), getNode(1, 5, "7", "b", 1),
			syncNode(1, 8, "9"), getNode(1, 8, "10", "b", 2)}},
		{"a refusal without a reason", notLinearizable, []string{createNode(1, 1, "2", "a"), op(2, 3, "4", "delete", `,"version":0`, badVersion, nothing)}},
		{"a node that is gone", 0, []string{createNode(1, 1, "2", "a"), op(2, 3, "4", "delete", `,"version":0`, 0, nothing), syncNode(1, 5, "6"),
			op(1, 5, "7", "get", `,"watch":false`, noNode, nothing)}},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			dir := t.TempDir()
			path := filepath.Join(dir, "history.jsonl")
			if err := os.WriteFile(path, []byte(strings.Join(test.history, "\n")), 0o600); err != nil {
				t.Fatal(err)
			}
			status, err := check(path, dir, time.Minute)
			if err != nil || status != test.status {
				t.Fatalf("status %d, %v; not %d", status, err, test.status)
			}
			if _, err := os.Stat(filepath.Join(dir, "n.html")); (err == nil) != (status == notLinearizable) {
				t.Fatalf("status %d, and its visualization: %v", status, err)
			}
		})
	}
}
