package main

import (
	"fmt"

	"github.com/anishathalye/porcupine"
)

// Error codes of the protocol that tell something about a node.
const (
	noNode     = -101
	badVersion = -103
	nodeExists = -110
)

// What an operation does; a read stands for get and exists.
type kind int

const (
	create kind = iota
	set
	remove
	get
)

type input struct {
	kind kind
	data string
	// Version that the node must have; -1 for any.
	version int32
}

type output struct {
	// Whether the answer came. Without it, the operation may take effect at any later time, or never.
	known   bool
	err     int32
	version int32
	data    string
	// Whether the answer carries the data.
	shown bool
}

// State of a node.
type state struct {
	exists  bool
	version int32
	data    string
}

// The node after an operation, and the error code that a server owes the client.
func (s state) after(in input) (state, int32) {
	switch {
	case in.kind == create && s.exists:
		return s, nodeExists
	case in.kind == create:
		return state{exists: true, data: in.data}, 0
	case !s.exists:
		return s, noNode
	case in.kind == get:
		return s, 0
	case in.version != -1 && in.version != s.version:
		return s, badVersion
	case in.kind == remove:
		return state{}, 0
	default:
		return state{exists: true, version: s.version + 1, data: in.data}, 0
	}
}

func step(before, request, answer any) (bool, any) {
	in, out := request.(input), answer.(output)
	after, err := before.(state).after(in)
	if !out.known {
		return true, after
	}
	fits := err == out.err
	if err == 0 && in.kind != remove {
		fits = fits && after.version == out.version && (!out.shown || after.data == out.data)
	}
	return fits, after
}

// A node with ZooKeeper's version.
var register = porcupine.Model{
	Init: func() any { return state{} },
	Step: step,
	DescribeOperation: func(request, answer any) string {
		return request.(input).String() + answer.(output).String()
	},
	DescribeState: func(s any) string { return s.(state).String() },
}

func (in input) String() string {
	condition := ""
	if in.version != -1 {
		condition = fmt.Sprintf(" if version %d", in.version)
	}
	switch in.kind {
	case create:
		return "create " + in.data
	case set:
		return "set " + in.data + condition
	case remove:
		return "delete" + condition
	default:
		return "read"
	}
}

func (out output) String() string {
	names := map[int32]string{noNode: "no node", badVersion: "bad version", nodeExists: "node exists"}
	switch {
	case !out.known:
		return " → ?"
	case out.err != 0:
		return " → " + names[out.err]
	case out.shown:
		return fmt.Sprintf(" → %s, version %d", out.data, out.version)
	default:
		return fmt.Sprintf(" → version %d", out.version)
	}
}

func (s state) String() string {
	if !s.exists {
		return "no node"
	}
	return fmt.Sprintf("%s, version %d", s.data, s.version)
}
