// go-zookeeper's lock, with the rule of docs/guides/configure-your-clients.md. Each timeout is that of the session,
// which the servers must grant.

package main

import (
	"errors"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-zookeeper/zk"
)

const renewalInterval = 500 * time.Millisecond

// The client does not show the timeout that the servers have granted. They grant up to 20 times tickTime: 60 s by
// default, and 40 s with the usual tickTime=2000. Lower this constant if their settings allow less.
const maxTimeout = 40 * time.Second

var errLongTimeout = errors.New("the session timeout must be at most 40 s")

// A Lease is the right to work under a lock, which a goroutine renews. Once it has ended, it stays ended.
type Lease struct {
	Znode    string
	token    atomic.Int64
	deadline atomic.Pointer[time.Time]
	lost     chan struct{}
	endOnce  sync.Once
}

// NewLease begins a lease on the znode of a lock that conn has just acquired, and waits for its first renewal. The
// lease may have ended already.
func NewLease(conn *zk.Conn, timeout time.Duration, znode string) (*Lease, error) {
	if timeout > maxTimeout {
		return nil, errLongTimeout
	}
	lease, limit := &Lease{Znode: znode, lost: make(chan struct{})}, timeout*4/5
	first := time.Now().Add(limit)
	lease.deadline.Store(&first)
	// A request can block for longer than the lease lasts.
	timer := time.AfterFunc(limit, lease.Close)
	renewed := make(chan struct{}, 1)
	go func() {
		defer timer.Stop()
		for ; lease.IsValid(); time.Sleep(renewalInterval) {
			if deadline := time.Now().Add(limit); lease.confirm(conn) {
				lease.deadline.Store(&deadline)
				timer.Reset(time.Until(deadline))
				select {
				case renewed <- struct{}{}:
				default:
				}
			}
		}
	}()
	select {
	case <-renewed:
	case <-lease.lost:
	}
	return lease, nil
}

// confirm returns true if the session still owns the znode, and ends the lease if it does not.
func (lease *Lease) confirm(conn *zk.Conn) bool {
	if _, err := conn.Sync("/"); err != nil {
		return false
	}
	exists, stat, err := conn.Exists(lease.Znode)
	if err != nil {
		return false
	}
	// The client replaces an expired session by itself.
	if !exists || stat.EphemeralOwner != conn.SessionID() {
		lease.Close()
		return false
	}
	lease.token.Store(stat.Czxid)
	return true
}

// IsValid returns true if the holder has at least a fifth of the timeout left to stop, as far as it can know.
func (lease *Lease) IsValid() bool {
	if !time.Now().Before(*lease.deadline.Load()) {
		lease.Close()
	}
	select {
	case <-lease.lost:
		return false
	default:
		return true
	}
}

// FencingToken returns the znode's czxid, which is higher for each later holder.
func (lease *Lease) FencingToken() int64 { return lease.token.Load() }

// Lost returns a channel that is closed when the lease has ended, also by Close.
func (lease *Lease) Lost() <-chan struct{} { return lease.lost }

// Close ends the lease. It does not release the lock.
func (lease *Lease) Close() { lease.endOnce.Do(func() { close(lease.lost) }) }

// Lock acquires the lock at path. Release it by closing conn, also after an error: a failed request can leave its
// znode behind. So each lock needs a connection of its own.
func Lock(conn *zk.Conn, timeout time.Duration, path string, acl []zk.ACL) (*Lease, error) {
	if timeout > maxTimeout {
		return nil, errLongTimeout
	}
	if err := zk.NewLock(conn, path, acl).Lock(); err != nil {
		return nil, err
	}
	// A lock does not expose its znode, but the holder's has the lowest sequence number.
	names, _, err := conn.Children(path)
	if err != nil {
		return nil, err
	}
	if len(names) == 0 {
		return nil, zk.ErrNoNode
	}
	sequence := func(i int) string { return names[i][len(names[i])-10:] }
	sort.Slice(names, func(i, j int) bool { return sequence(i) < sequence(j) })
	return NewLease(conn, timeout, path+"/"+names[0])
}

// withLock acquires the lock in a session of its own, calls step until it returns false or the lease has ended, and
// releases the lock. It may call no step at all. A step gets the lock's znode and the fencing token, and must take less
// than a fifth of the timeout.
func withLock(servers []string, timeout time.Duration, path string, step func(znode string, czxid int64) bool) error {
	conn, _, err := zk.Connect(servers, timeout)
	if err != nil {
		return err
	}
	defer conn.Close()
	lease, err := Lock(conn, timeout, path, zk.WorldACL(zk.PermAll))
	if err != nil {
		return err
	}
	defer lease.Close()
	for lease.IsValid() && step(lease.Znode, lease.FencingToken()) {
	}
	return nil
}
