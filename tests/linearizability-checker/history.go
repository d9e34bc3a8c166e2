package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"sort"

	"github.com/anishathalye/porcupine"
)

// Operations on one node.
type node struct {
	path       string
	operations []porcupine.Operation
	// How many of them were never answered.
	open int
}

// An entry of the history. Of those that are no operations only the type is read.
type entry struct {
	Type     string
	Session  int64
	Called   int64
	Returned *int64
	Err      int32
	Ask      json.RawMessage
	Answer   json.RawMessage
}

type request struct {
	Path       string
	Data       string
	Version    int32
	Ephemeral  bool
	Sequential bool
}

type stat struct{ Version int32 }

// Decodes a value that is either a name or an object with one field, whose name is the kind.
func variant(raw json.RawMessage) (string, json.RawMessage, error) {
	var name string
	if json.Unmarshal(raw, &name) == nil {
		return name, nil, nil
	}
	var object map[string]json.RawMessage
	if err := json.Unmarshal(raw, &object); err != nil {
		return "", nil, err
	}
	for name, value := range object {
		return name, value, nil
	}
	return "", nil, errors.New("an empty object")
}

// Reads a history, as one of each node in the order of their first operations.
func read(from io.Reader) ([]*node, error) {
	var nodes []*node
	byPath := map[string]*node{}
	// For each session, when it asked the last operation whose answer shows that its server was up to date.
	current := map[int64]int64{}
	lines := bufio.NewScanner(from)
	lines.Buffer(nil, 16<<20)
	for number := 1; lines.Scan(); number++ {
		var one entry
		if err := json.Unmarshal(lines.Bytes(), &one); err != nil {
			return nil, fmt.Errorf("line %d: %w", number, err)
		}
		if one.Type != "op" {
			continue
		}
		path, operation, err := one.operation(current)
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", number, err)
		}
		if operation == nil {
			continue
		}
		of := byPath[path]
		if of == nil {
			of = &node{path: path}
			byPath[path] = of
			nodes = append(nodes, of)
		}
		of.operations = append(of.operations, *operation)
		if !operation.Output.(output).known {
			of.open++
		}
	}
	if err := lines.Err(); err != nil {
		return nil, err
	}
	if len(nodes) == 0 {
		return nil, errors.New("no operations")
	}
	for _, node := range nodes {
		node.arrange()
	}
	return nodes, nil
}

// The operation on a node that an entry tells of, if it tells of one.
func (e entry) operation(current map[int64]int64) (string, *porcupine.Operation, error) {
	name, raw, err := variant(e.Ask)
	if err != nil {
		return "", nil, err
	}
	var req request
	if raw != nil && name != "multi" {
		if err := json.Unmarshal(raw, &req); err != nil {
			return "", nil, err
		}
	}
	in := input{data: req.Data, version: req.Version}
	switch name {
	case "create":
		in.kind, in.version = create, -1
	case "set":
		in.kind = set
	case "delete":
		in.kind = remove
	case "get", "exists":
		in.kind, in.version = get, -1
	case "multi":
		return "", nil, errors.New("a multi concerns several nodes: record the history with --load registers")
	case "sync":
		if e.Returned != nil && e.Err == 0 {
			current[e.Session] = e.Called
		}
		return "", nil, nil
	default:
		return "", nil, nil
	}
	if req.Ephemeral || req.Sequential {
		return "", nil, errors.New("an ephemeral or sequential node: record the history with --load registers")
	}
	out, err := e.output()
	if err != nil {
		return "", nil, err
	}
	called, returned := e.Called, int64(math.MaxInt64)
	if out.known {
		returned = *e.Returned
	}
	if in.kind == get {
		// A server may answer a read from an older state than the newest, but not from one before the session's last sync or write.
		since, synced := current[e.Session]
		if !synced || !out.known {
			return "", nil, nil
		}
		called = since
	} else if out.known && out.err == 0 {
		current[e.Session] = e.Called
	}
	return req.Path, &porcupine.Operation{Input: in, Call: called, Output: out, Return: returned}, nil
}

func (e entry) output() (output, error) {
	// Other errors tell nothing about the node, so the operation counts as one without an answer.
	conclusive := map[int32]bool{0: true, noNode: true, badVersion: true, nodeExists: true}
	if e.Returned == nil || !conclusive[e.Err] {
		return output{}, nil
	}
	out := output{known: true, err: e.Err}
	name, raw, err := variant(e.Answer)
	if err != nil || e.Err != 0 {
		return out, err
	}
	var seen stat
	switch name {
	case "data":
		out.shown = true
		err = json.Unmarshal(raw, &[2]any{&out.data, &seen})
	case "created":
		var path string
		err = json.Unmarshal(raw, &[2]any{&path, &seen})
	case "stat":
		err = json.Unmarshal(raw, &seen)
	}
	out.version = seen.Version
	return out, err
}

// Gives each operation a row of the visualization that is free at its time: a client may have several in flight.
func (n *node) arrange() {
	sort.SliceStable(n.operations, func(a, b int) bool { return n.operations[a].Call < n.operations[b].Call })
	var free []int64
	for at := range n.operations {
		operation := &n.operations[at]
		row := 0
		for row < len(free) && free[row] >= operation.Call {
			row++
		}
		if row == len(free) {
			free = append(free, 0)
		}
		free[row] = operation.Return
		operation.ClientId = row
	}
}
