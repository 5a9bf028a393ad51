package emulate

import (
	"sync"
	"time"
)

// Profile describes the conditions of a cluster. The zero value adds no delay.
type Profile struct {
	RoundTrip time.Duration // added between brokers, but not between clients and brokers
	Loss      float64       // the fraction of Ethernet frames between brokers that are lost
	// SyncDelays has the time that is added to each sync of broker 1, 2 and so on. It repeats for further brokers.
	SyncDelays []time.Duration
}

// Cloud returns the cloud profile: brokers in three zones of a region, with network disks of unequal speed.
func Cloud() Profile {
	return Profile{
		RoundTrip:  2 * time.Millisecond,
		SyncDelays: []time.Duration{time.Millisecond, 1250 * time.Microsecond, 2 * time.Millisecond},
	}
}

func (p Profile) syncDelay(id int) time.Duration {
	if len(p.SyncDelays) == 0 {
		return 0
	}
	return p.SyncDelays[(id-1)%len(p.SyncDelays)]
}

// Emulator applies a Profile to the brokers that are started through Launch. They may belong to several clusters. Its
// methods may be called concurrently.
type Emulator struct {
	distance *Distance

	mu      sync.Mutex // guards profile and disks
	profile Profile
	disks   map[int]*Disk // by broker ID
}

// New works only in a process from harness.Isolate, which can have one Emulator at a time.
func New(p Profile) (*Emulator, error) {
	// Report a kernel without the necessary seccomp features now, and not as the failure of a broker.
	if err := new(Disk).Start(func() error { return nil }); err != nil {
		return nil, err
	}

	distance, err := NewDistance()
	if err != nil {
		return nil, err
	}
	e := &Emulator{distance: distance, disks: map[int]*Disk{}}
	e.Set(p)
	return e, nil
}

// Set changes the conditions, also for the brokers that are running.
func (e *Emulator) Set(p Profile) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.profile = p
	e.distance.Set(p.RoundTrip, p.Loss)
	for id, disk := range e.disks {
		disk.SetSyncDelay(p.syncDelay(id))
	}
}

// Launch is a harness.Launcher. It puts the broker's cluster addresses at the distance, and starts it on its disk.
func (e *Emulator) Launch(id int, clusterAddrs []string, start func() error) error {
	if err := e.distance.Add(clusterAddrs...); err != nil {
		return err
	}
	return e.disk(id).Start(start)
}

func (e *Emulator) disk(id int) *Disk {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.disks[id] == nil {
		e.disks[id] = new(Disk)
		e.disks[id].SetSyncDelay(e.profile.syncDelay(id))
	}
	return e.disks[id]
}

// Close removes the distance. The brokers should have ended.
func (e *Emulator) Close() error { return e.distance.Close() }
