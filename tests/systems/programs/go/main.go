// What a program in Go does with ZooKeeper, by github.com/go-zookeeper/zk. How it is called is told in clients.py.
package main

import (
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"sort"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-zookeeper/zk"
)

var open = zk.WorldACL(zk.PermAll)

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func expect(err, wanted error) {
	if !errors.Is(err, wanted) {
		log.Panicf("%v where %v was expected", err, wanted)
	}
}

func assert(condition bool, message string) {
	if !condition {
		log.Panic(message)
	}
}

// connect returns when there is a session; events go on.
func connect(hosts string, timeout time.Duration) (*zk.Conn, <-chan zk.Event) {
	// The library goes on with another session: its callback is the only place that comes before that.
	expired := zk.WithEventCallback(func(event zk.Event) {
		if event.State == zk.StateExpired {
			fmt.Println("expired")
			os.Exit(0)
		}
	})
	conn, events, err := zk.Connect(strings.Split(hosts, ","), timeout, zk.WithLogInfo(false), expired)
	check(err)
	for event := range events {
		if event.State == zk.StateHasSession {
			break
		}
	}
	return conn, events
}

func operations(hosts string) {
	one, _ := connect(hosts, 30*time.Second)
	other, _ := connect(hosts, 30*time.Second)

	must(one.Create("/go", nil, zk.FlagPersistent, open))
	_, err := one.Create("/go", nil, zk.FlagPersistent, open)
	expect(err, zk.ErrNodeExists)
	must(one.Create("/go/ephemeral", nil, zk.FlagEphemeral, open))
	_, err = one.Create("/go/ephemeral/child", nil, zk.FlagPersistent, open)
	expect(err, zk.ErrNoChildrenForEphemerals)
	first := must(one.Create("/go/n-", nil, zk.FlagSequence, open))
	second := must(one.Create("/go/n-", nil, zk.FlagEphemeralSequential, open))
	assert(first == "/go/n-0000000001" && second == "/go/n-0000000002", "numbers "+first+", "+second)
	expect(one.Delete("/go", -1), zk.ErrNotEmpty)
	expect(one.Delete("/go/none", -1), zk.ErrNoNode)
	fmt.Println("ok nodes")

	stat := must(one.Set("/go", []byte("a"), 0))
	assert(stat.Version == 1, "the first change makes version 1")
	_, err = one.Set("/go", []byte("b"), 0)
	expect(err, zk.ErrBadVersion)
	expect(one.Delete(first, 7), zk.ErrBadVersion)
	data, _, err := one.Get("/go")
	check(err)
	assert(string(data) == "a", "a refused write changes nothing")
	fmt.Println("ok versions")

	must(other.Sync("/"))
	_, _, changed, err := other.GetW("/go")
	check(err)
	_, _, children, err := other.ChildrenW("/go")
	check(err)
	exists, _, created, err := other.ExistsW("/go/new")
	check(err)
	assert(!exists, "/go/new is not there yet")
	must(one.Set("/go", []byte("c"), -1))
	must(one.Create("/go/new", nil, zk.FlagPersistent, open))
	assert((<-changed).Type == zk.EventNodeDataChanged, "the watch of data")
	assert((<-children).Type == zk.EventNodeChildrenChanged, "the watch of children")
	assert((<-created).Type == zk.EventNodeCreated, "the watch of what was not there")
	fmt.Println("ok watches")

	_, err = one.Multi(
		&zk.CreateRequest{Path: "/go/multi", Acl: open},
		&zk.SetDataRequest{Path: "/go", Data: []byte("d"), Version: 7},
	)
	expect(err, zk.ErrBadVersion)
	exists, _, err = one.Exists("/go/multi")
	check(err)
	assert(!exists, "all of it or nothing")
	results := must(one.Multi(
		&zk.CheckVersionRequest{Path: "/go", Version: 2},
		&zk.CreateRequest{Path: "/go/multi", Acl: open},
		&zk.SetDataRequest{Path: "/go", Data: []byte("d"), Version: 2},
		&zk.DeleteRequest{Path: "/go/new", Version: 0},
	))
	assert(len(results) == 4 && results[1].String == "/go/multi" && results[2].Stat.Version == 3, "each has its result")
	fmt.Println("ok multi")

	check(one.AddAuth("digest", []byte("me:secret")))
	must(one.Create("/go/mine", []byte("x"), zk.FlagPersistent, zk.DigestACL(zk.PermAll, "me", "secret")))
	must(other.Sync("/"))
	_, _, err = other.Get("/go/mine")
	expect(err, zk.ErrNoAuth)
	check(other.AddAuth("digest", []byte("me:secret")))
	_, _, err = other.Get("/go/mine")
	check(err)
	must(other.SetACL("/go/mine", zk.WorldACL(zk.PermRead), 0))
	acl, _, err := other.GetACL("/go/mine")
	check(err)
	assert(len(acl) == 1 && acl[0].Perms == zk.PermRead, "the new list")
	_, err = one.Set("/go/mine", nil, -1)
	expect(err, zk.ErrNoAuth)
	fmt.Println("ok acl")

	_, _, gone, err := other.ExistsW("/go/ephemeral")
	check(err)
	one.Close()
	assert((<-gone).Type == zk.EventNodeDeleted, "an ephemeral node goes with its session")
	other.Close()
	fmt.Println("ok sessions")
}

type worker struct {
	conn *zk.Conn
	name string
	log  *os.File
}

func lost(err error) bool {
	// If a write is the first to notice the loss, the library returns the socket's own error.
	_, isOfSocket := errors.AsType[*net.OpError](err)
	return isOfSocket || errors.Is(err, zk.ErrConnectionClosed) || errors.Is(err, zk.ErrNoServer)
}

// again repeats what was not answered because the connection was lost.
func again(what func() error) error {
	err := what()
	for ; lost(err); err = what() {
		time.Sleep(50 * time.Millisecond)
	}
	return err
}

// entries are those of the lock, in the order of their numbers.
func (w *worker) entries() (all, mine []string) {
	check(again(func() (err error) {
		all, _, err = w.conn.Children("/work/lock")
		return err
	}))
	number := func(entry string) string { return entry[strings.LastIndex(entry, "-"):] }
	sort.Slice(all, func(a, b int) bool { return number(all[a]) < number(all[b]) })
	for _, entry := range all {
		if strings.HasPrefix(entry, w.name+"-") {
			mine = append(mine, entry)
		}
	}
	return all, mine
}

// lock does what the library's own lock does, which leaves its entry behind when the connection is lost.
func (w *worker) lock() {
	for {
		all, mine := w.entries()
		if len(mine) == 0 {
			_, err := w.conn.Create("/work/lock/"+w.name+"-", nil, zk.FlagEphemeralSequential, open)
			if !lost(err) {
				check(err)
			}
			// If it was lost, the next look tells whether it is there.
			continue
		}
		at := 0
		for all[at] != mine[0] {
			at++
		}
		if at == 0 {
			return
		}
		var gone <-chan zk.Event
		err := again(func() (err error) {
			_, _, gone, err = w.conn.GetW("/work/lock/" + all[at-1])
			return err
		})
		if !errors.Is(err, zk.ErrNoNode) {
			check(err)
			<-gone
		}
	}
}

func (w *worker) unlock() {
	_, mine := w.entries()
	for _, entry := range mine {
		err := again(func() error { return w.conn.Delete("/work/lock/"+entry, -1) })
		if !errors.Is(err, zk.ErrNoNode) {
			check(err)
		}
	}
}

func (w *worker) stored() (int, int32) {
	var data []byte
	var stat *zk.Stat
	check(again(func() (err error) {
		data, stat, err = w.conn.Get("/work/count")
		return err
	}))
	return must(strconv.Atoi(string(data))), stat.Version
}

// count adds one. Under the lock, a version that has changed means that our own write came through, and its answer did not.
func (w *worker) count() int {
	before, version := w.stored()
	err := again(func() error {
		_, err := w.conn.Set("/work/count", []byte(strconv.Itoa(before+1)), version)
		return err
	})
	if errors.Is(err, zk.ErrBadVersion) {
		now, _ := w.stored()
		assert(now == before+1, "somebody else has counted under the lock")
	} else {
		check(err)
	}
	return before + 1
}

func (w *worker) note(word string) {
	must(fmt.Fprintf(w.log, "%s %s\n", word, w.name))
}

func work(hosts, name string, timeout time.Duration, path string) {
	conn, events := connect(hosts, timeout)
	fmt.Printf("session %x\n", uint64(conn.SessionID()))
	go func() {
		for event := range events {
			if event.State == zk.StateHasSession {
				fmt.Printf("session %x\n", uint64(conn.SessionID()))
			}
		}
	}()
	var finish atomic.Bool
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		finish.Store(true)
	}()
	for _, node := range []string{"/work", "/work/lock", "/work/count"} {
		err := again(func() error {
			_, err := conn.Create(node, []byte("0"), zk.FlagPersistent, open)
			return err
		})
		if !errors.Is(err, zk.ErrNodeExists) {
			check(err)
		}
	}
	w := &worker{conn, name, must(os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644))}
	for !finish.Load() {
		w.lock()
		w.note("enter")
		fmt.Println("counted", w.count())
		w.note("leave")
		w.unlock()
	}
	last, _ := w.stored()
	fmt.Println("stored", last)
	conn.Close()
}

func main() {
	switch arguments := os.Args[1:]; arguments[0] {
	case "operations":
		operations(arguments[1])
	case "work":
		work(arguments[1], arguments[2], time.Duration(must(strconv.Atoi(arguments[3])))*time.Millisecond, arguments[4])
	}
}
