// The Go client's workers of the lock test. tests/systems/locks.py describes their arguments and events.
package main

import (
	"fmt"
	"io"
	"log"
	"math/rand"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const timeout = 10 * time.Second

var finishing atomic.Bool

func work(events *os.File, path, name string, servers []string, option string) {
	for isFinished := false; !isFinished; {
		var termEnd time.Time
		err := withLock(servers, timeout, path, func(_ string, token int64) bool {
			report := func(event string) { fmt.Fprintln(events, event, path, name, token) }
			if termEnd.IsZero() {
				termEnd = time.Now().Add(time.Duration(rand.Intn(30_000)) * time.Millisecond)
			}
			report("enter")
			millis := 100 + rand.Intn(400)
			if option == "slow" {
				millis = 1500
			}
			time.Sleep(time.Duration(millis) * time.Millisecond)
			report("leave")
			isFinished = finishing.Load()
			if isFinished || time.Now().After(termEnd) && option != "endless" {
				report("done")
				return false
			}
			return true
		})
		if err != nil {
			log.Println(path, name, err)
			time.Sleep(500 * time.Millisecond)
		}
	}
}

func main() {
	events, err := os.OpenFile(os.Args[1], os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("ready")
	fmt.Scanln()
	var workers sync.WaitGroup
	for _, worker := range os.Args[2:] {
		fields := strings.Fields(worker)
		workers.Add(1)
		go func() {
			defer workers.Done()
			work(events, fields[0], fields[1], strings.Split(fields[2], ","), fields[len(fields)-1])
		}()
	}
	io.ReadAll(os.Stdin)
	finishing.Store(true)
	workers.Wait()
}
