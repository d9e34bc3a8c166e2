// Checks whether a history of `loadgen verify --load registers` is linearizable.
//
//	go run . [-pictures DIRECTORY] HISTORY
//
// Exit status: 0 if it is, 1 if it is not, 2 if that cannot be decided. For each node whose operations have no order, a page
// with the longest orders that were found is written.
package main

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

const (
	notLinearizable = 1
	undecided       = 2
)

func main() {
	outputDir := flag.String("pictures", "", "`directory` for visualizations of violations; default: that of the history")
	timeout := flag.Duration("patience", time.Minute, "longest search for the order of one node's operations")
	flag.Parse()
	if flag.NArg() != 1 {
		flag.Usage()
		os.Exit(undecided)
	}
	path := flag.Arg(0)
	if *outputDir == "" {
		*outputDir = filepath.Dir(path)
	}
	status, err := check(path, *outputDir, *timeout)
	if err != nil {
		fmt.Fprintln(os.Stderr, "linearizability-checker:", err)
		os.Exit(undecided)
	}
	os.Exit(status)
}

func check(path, outputDir string, timeout time.Duration) (int, error) {
	file, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer file.Close()
	history, err := read(file)
	if err != nil {
		return 0, fmt.Errorf("%s: %w", path, err)
	}
	began, status, operations, open := time.Now(), 0, 0, 0
	for _, node := range history {
		operations += len(node.operations)
		open += node.open
		result, info := porcupine.CheckOperationsVerbose(register, node.operations, timeout)
		switch result {
		case porcupine.Illegal:
			page := filepath.Join(outputDir, strings.ReplaceAll(strings.Trim(node.path, "/"), "/", "-")+".html")
			if err := porcupine.VisualizePath(register, info, page); err != nil {
				return 0, err
			}
			fmt.Printf("REFUSED %s: its %d operations have no order; see %s\n", node.path, len(node.operations), page)
			status = notLinearizable
		case porcupine.Unknown:
			fmt.Printf("UNDECIDED %s: no answer in %v for %d operations, %d of them open\n",
				node.path, timeout, len(node.operations), node.open)
			if status == 0 {
				status = undecided
			}
		}
	}
	fmt.Printf("%d operations on %d nodes, %d of them of unknown outcome, checked in %v\n",
		operations, len(history), open, time.Since(began).Round(time.Millisecond))
	return status, nil
}
