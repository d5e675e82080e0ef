// The sequential specification of one etcd key. The requests and responses are those of
// packages/sim/src/linearizability/operation.ts.

package main

import "github.com/anishathalye/porcupine"

// An entry is a key's content. The zero entry means that the key is absent.
type entry struct {
	Value       string
	ModRevision int64
}

type comparison struct {
	Target string
	entry
}

type request struct {
	Kind, Key, Value string
	Compare          comparison
	// If its comparison holds, a transaction puts this value, or deletes the key if it is nil. Otherwise it reads the key.
	Write *string
}

type response struct {
	Kind      string
	Revision  int64
	Found     entry
	Deleted   int
	Succeeded bool
}

type state struct {
	entry
	// This is the store's revision in the last response. Writes to other keys may raise it by any amount.
	revision int64
}

var keyModel = porcupine.Model{
	Init: func() any { return state{} },
	Step: func(before, input, output any) (bool, any) {
		return step(before.(state), input.(request), output.(response))
	},
}

// step reports whether the response is possible in this state, and returns the next state.
func step(before state, in request, out response) (bool, state) {
	after, due := execute(before.entry, in, out.Revision)
	revisionMin := before.revision
	if after != before.entry {
		revisionMin++
	}
	return out == due && out.Revision >= revisionMin, state{after, out.Revision}
}

// execute returns the key's next content and the correct response, given the store's revision after the request.
func execute(current entry, in request, revision int64) (entry, response) {
	due := response{Kind: in.Kind, Revision: revision}
	switch in.Kind {
	case "get":
		due.Found = current
		return current, due
	case "put":
		return entry{in.Value, revision}, due
	case "delete":
		if current != (entry{}) {
			due.Deleted = 1
		}
		return entry{}, due
	case "txn":
		due.Succeeded = holds(in.Compare, current)
		if !due.Succeeded {
			due.Found = current
			return current, due
		}
		if in.Write == nil {
			return entry{}, due
		}
		return entry{*in.Write, revision}, due
	}
	panic("unknown kind of request: " + in.Kind)
}

func holds(compare comparison, current entry) bool {
	switch compare.Target {
	case "mod":
		return current.ModRevision == compare.ModRevision
	case "value":
		return current != (entry{}) && current.Value == compare.Value
	}
	panic("unknown target of a comparison: " + compare.Target)
}
