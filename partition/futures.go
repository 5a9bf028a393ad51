package partition

import (
	"reflect"

	"github.com/hashicorp/raft"
)

// await returns the result of a future, or raft.ErrRaftShutdown when the group has stopped.
//
// Raft does not answer the futures that are queued when it shuts down, so their goroutines would wait forever. A future
// has an exported field that ends the wait, but Raft rarely sets it, and does not export the future's type.
func (g *group) await(f raft.Future) error {
	if v := reflect.ValueOf(f); v.Kind() == reflect.Pointer {
		if ended := v.Elem().FieldByName("ShutdownCh"); ended.CanSet() {
			ended.Set(reflect.ValueOf(g.ended))
		}
	}
	return f.Error()
}
