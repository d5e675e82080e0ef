// This program checks a history for linearizability with Porcupine, key by key. It reads a JSON array of operations,
// each with its response, from stdin, and prints a verdict as JSON. tests/porcupine/porcupine.ts runs it.
package main

import (
	"encoding/json"
	"flag"
	"log"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

type operation struct {
	Client int
	// The times are in milliseconds.
	Call, Return float64
	Input        request
	Output       *response
}

type verdict struct {
	// The result is "Ok", "Illegal", or "Unknown" if the search timed out.
	Result porcupine.CheckResult `json:"result"`
	// Key is the first key whose result is not "Ok".
	Key string `json:"key,omitempty"`
}

func main() {
	timeout := flag.Duration("timeout", time.Minute, "the time limit of the search for one key")
	flag.Parse()
	var history []operation
	decoder := json.NewDecoder(os.Stdin)
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&history); err != nil {
		log.Fatal(err)
	}
	if len(history) == 0 {
		log.Fatal("the history is empty")
	}
	if err := json.NewEncoder(os.Stdout).Encode(check(history, *timeout)); err != nil {
		log.Fatal(err)
	}
}

func check(history []operation, timeout time.Duration) verdict {
	byKey := map[string][]porcupine.Operation{}
	for _, op := range history {
		if op.Output == nil || op.Output.Kind != op.Input.Kind || op.Return < op.Call {
			log.Fatalf("an operation has no valid response: %+v", op)
		}
		byKey[op.Input.Key] = append(byKey[op.Input.Key], porcupine.Operation{
			ClientId: op.Client,
			Call:     int64(op.Call * 1e6),
			Return:   int64(op.Return * 1e6),
			Input:    op.Input,
			Output:   *op.Output,
		})
	}
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		if result := porcupine.CheckOperationsTimeout(keyModel, byKey[key], timeout); result != porcupine.Ok {
			return verdict{result, key}
		}
	}
	return verdict{Result: porcupine.Ok}
}
