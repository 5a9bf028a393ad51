// Package goexit protects a goroutine from runtime.Goexit. A log store calls Goexit when it reads a corrupt entry,
// because hashicorp/raft would panic on an error. That is fine for Raft's own goroutines, but other callers must keep
// running.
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
