// Fails unless the Go example rejects a connection that does not use its dialer.
package main

import (
	"errors"
	"log"
	"os"
	"time"

	"github.com/go-zookeeper/zk"
)

func main() {
	conn, _, err := zk.Connect(os.Args[1:], 10*time.Second)
	if err != nil {
		log.Fatal(err)
	}
	defer conn.Close()
	var granted GrantedTimeout
	if _, err := Lock(conn, &granted, "/go", zk.WorldACL(zk.PermAll)); !errors.Is(err, errUnknownTimeout) {
		log.Fatalf("Lock returned %v", err)
	}
	if _, err := NewLease(conn, &granted, "/go"); !errors.Is(err, errUnknownTimeout) {
		log.Fatalf("NewLease returned %v", err)
	}
	if exists, _, err := conn.Exists("/go"); exists || err != nil {
		log.Fatalf("Exists returned %v, %v", exists, err)
	}
}
