// Package iolock provides a mutex that may be held during file I/O.
package iolock

import "sync"

// Mutex is a fair lock that may be held across slow disk operations. testing/synctest treats a goroutine that waits for
// it as durably blocked; with a sync.Mutex the fake clock would stop while the holder waits for a simulated disk. The
// zero value is unlocked. A Mutex must not be copied after first use.
type Mutex struct {
	mu      sync.Mutex
	held    bool
	waiting []chan struct{} // FIFO; a channel is closed to hand over the lock
}

// Lock waits for the lock.
func (m *Mutex) Lock() {
	m.mu.Lock()
	if !m.held {
		m.held = true
		m.mu.Unlock()
		return
	}
	turn := make(chan struct{})
	m.waiting = append(m.waiting, turn)
	m.mu.Unlock()
	<-turn
}

// TryLock takes the lock if it is free.
func (m *Mutex) TryLock() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	free := !m.held
	m.held = true
	return free
}

// Unlock hands the lock to the longest waiter. It panics if the lock is not held.
func (m *Mutex) Unlock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.held {
		panic("iolock: unlock of an unlocked Mutex")
	}
	if len(m.waiting) == 0 {
		m.held = false
		return
	}
	close(m.waiting[0])
	m.waiting = m.waiting[1:]
}
