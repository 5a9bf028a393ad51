// Package goexit protects a goroutine from runtime.Goexit. A log store exits the goroutine that reads a corrupt entry,
// because hashicorp/raft would panic on an error. That suits Raft's own goroutines, but other callers must survive it.
package goexit

// Contain runs f on a new goroutine and waits for it. It returns false if f ended through runtime.Goexit.
func Contain(f func()) bool {
	returned := false
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
		returned = true
	}()
	<-done
	return returned
}
