// Injects the faults for which small kernels lack the modules (netem, dm-delay). No fault outlives its process.
//
//	injector switch                       carries the packets between members; see switch.go
//	injector slow-syncs FILE COMMAND...   runs the command, and delays its syncs; see syncs.go
package main

import (
	"log"
	"os"
)

func main() {
	switch args := os.Args[1:]; {
	case len(args) == 1 && args[0] == "switch":
		runSwitch()
	case len(args) > 2 && args[0] == "slow-syncs":
		execSupervised(args[1], args[2:])
	case len(args) == 2 && args[0] == "supervise":
		supervise(args[1])
	default:
		log.Fatal("usage: injector switch | slow-syncs FILE COMMAND...")
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
