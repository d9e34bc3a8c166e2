// go-zookeeper's lock, with the rule of docs/guides/configure-your-clients.md.

package main

import (
	"sort"
	"sync/atomic"
	"time"

	"github.com/go-zookeeper/zk"
)

const syncInterval = 500 * time.Millisecond

// withLock acquires the lock, calls step until it returns false or the lock is no longer safe, and releases the lock.
// It may call no step at all. A step gets the lock's znode and its czxid, a fencing token. It must take less than a
// fifth of the session timeout, which the servers must grant.
func withLock(servers []string, timeout time.Duration, path string, step func(znode string, czxid int64) bool) error {
	conn, _, err := zk.Connect(servers, timeout)
	if err != nil {
		return err
	}
	// A failed Lock or Unlock can leave its znode behind, so the lock has its own session, whose end releases it.
	defer conn.Close()
	if err := zk.NewLock(conn, path, zk.WorldACL(zk.PermAll)).Lock(); err != nil {
		return err
	}

	// A lock does not expose its znode, but the holder's has the lowest sequence number.
	names, _, err := conn.Children(path)
	if err != nil || len(names) == 0 {
		return err
	}
	sequence := func(i int) string { return names[i][len(names[i])-10:] }
	sort.Slice(names, func(i, j int) bool { return sequence(i) < sequence(j) })
	znode := path + "/" + names[0]
	_, stat, err := conn.Get(znode)
	if err != nil {
		return err
	}

	var deadline atomic.Pointer[time.Time]
	deadline.Store(&time.Time{})
	renew := func() {
		end := time.Now().Add(timeout * 4 / 5)
		// The client replaces an expired session by itself, so check the owner at every renewal.
		if _, err := conn.Sync("/"); err == nil && conn.SessionID() == stat.EphemeralOwner {
			deadline.Store(&end)
		}
	}
	renew()
	done := make(chan struct{})
	defer close(done)
	go func() {
		for {
			select {
			case <-done:
				return
			case <-time.After(syncInterval):
				renew()
			}
		}
	}()
	for time.Now().Before(*deadline.Load()) && step(znode, stat.Czxid) {
	}
	return nil
}
