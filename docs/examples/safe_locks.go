// go-zookeeper's lock, with the rule of docs/guides/configure-your-clients.md.

package main

import (
	"encoding/binary"
	"errors"
	"net"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-zookeeper/zk"
)

const renewalInterval = 500 * time.Millisecond

var errUnknownTimeout = errors.New("the granted session timeout is unknown: connect with GrantedTimeout.Dialer")

// A GrantedTimeout is the session timeout of one zk.Conn, which the client does not expose. See withLock for its use.
type GrantedTimeout struct{ millis atomic.Int32 }

// Get returns the timeout, or 0 if it is unknown. Each reconnect can change it.
func (timeout *GrantedTimeout) Get() time.Duration {
	return time.Duration(timeout.millis.Load()) * time.Millisecond
}

// Dialer wraps dial, which may use TLS, to read the timeout from each connect response.
func (timeout *GrantedTimeout) Dialer(dial zk.Dialer) zk.Dialer {
	return func(network, address string, limit time.Duration) (net.Conn, error) {
		conn, err := dial(network, address, limit)
		if err != nil {
			return nil, err
		}
		return &timeoutReader{Conn: conn, timeout: timeout}, nil
	}
}

type timeoutReader struct {
	net.Conn
	timeout *GrantedTimeout
	// The start of the connect response: its length, the protocol version and the timeout.
	head   [12]byte
	filled int
}

func (reader *timeoutReader) Read(buffer []byte) (int, error) {
	n, err := reader.Conn.Read(buffer)
	if reader.filled < len(reader.head) {
		reader.filled += copy(reader.head[reader.filled:], buffer[:n])
		// The response for an expired session has no timeout.
		if millis := int32(binary.BigEndian.Uint32(reader.head[8:])); reader.filled == len(reader.head) && millis > 0 {
			reader.timeout.millis.Store(millis)
		}
	}
	return n, err
}

// A Lease is the right to work under a lock, which a goroutine renews. Once it has ended, it stays ended.
type Lease struct {
	Znode    string
	token    atomic.Int64
	timeout  *GrantedTimeout
	syncSent atomic.Pointer[time.Time]
	lost     chan struct{}
	endOnce  sync.Once
}

// NewLease begins a lease on the znode of a lock that conn has just acquired, and waits for its first renewal. The
// lease may have ended already.
func NewLease(conn *zk.Conn, timeout *GrantedTimeout, znode string) (*Lease, error) {
	if timeout.Get() == 0 {
		return nil, errUnknownTimeout
	}
	lease, began := &Lease{Znode: znode, timeout: timeout, lost: make(chan struct{})}, time.Now()
	lease.syncSent.Store(&began)
	// A request can block for longer than the lease lasts, and a reconnect can shorten the lease meanwhile.
	go func() {
		for lease.IsValid() {
			time.Sleep(min(renewalInterval, lease.timeLeft()))
		}
	}()
	renewed := make(chan struct{}, 1)
	go func() {
		for ; lease.IsValid(); time.Sleep(renewalInterval) {
			if sent := time.Now(); lease.confirm(conn) {
				lease.syncSent.Store(&sent)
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

func (lease *Lease) timeLeft() time.Duration {
	return lease.timeout.Get()*4/5 - time.Since(*lease.syncSent.Load())
}

// IsValid returns true if the holder has at least a fifth of the timeout left to stop, as far as it can know.
func (lease *Lease) IsValid() bool {
	if lease.timeLeft() <= 0 {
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
func Lock(conn *zk.Conn, timeout *GrantedTimeout, path string, acl []zk.ACL) (*Lease, error) {
	// The client connects in the background, so the timeout is known only after a request.
	if _, err := conn.Sync("/"); err != nil {
		return nil, err
	}
	if timeout.Get() == 0 {
		return nil, errUnknownTimeout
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
// than a fifth of the granted timeout, which can be shorter than the requested one.
func withLock(servers []string, timeout time.Duration, path string, step func(znode string, czxid int64) bool) error {
	var granted GrantedTimeout
	conn, _, err := zk.Connect(servers, timeout, zk.WithDialer(granted.Dialer(net.DialTimeout)))
	if err != nil {
		return err
	}
	defer conn.Close()
	lease, err := Lock(conn, &granted, path, zk.WorldACL(zk.PermAll))
	if err != nil {
		return err
	}
	defer lease.Close()
	for lease.IsValid() && step(lease.Znode, lease.FencingToken()) {
	}
	return nil
}
