package verify

import (
	"context"
	"crypto/rand"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

const (
	maxJobs = 2
	// pollTime is how long Poll waits for the end of a verification.
	pollTime = time.Second
	// abandonAfter is how long a verification continues, or keeps its result, after the last poll.
	abandonAfter = time.Minute
)

var (
	// ErrBusy means that the broker already runs as many verifications as it may.
	ErrBusy = fmt.Errorf("this broker already runs %d verifications; try again when one of them has ended", maxJobs)
	// ErrUnknown means that a verification has been abandoned, or never ran on this broker.
	ErrUnknown = &meta.Error{
		Code: kerr.ResourceNotFound.Code, Message: "this broker does not know the verification; it may have restarted",
	}
)

// Jobs runs the verifications of one broker in the background, because they last longer than a request. The zero value
// is ready, and all methods may be called concurrently.
type Jobs struct {
	mu      sync.Mutex // guards byID and running
	byID    map[string]*job
	running int
}

type job struct {
	*Verification
	cancel  context.CancelFunc
	done    chan struct{}
	abandon *time.Timer
}

// Start runs a verification until it is done, cancelled or abandoned, or until ctx ends. It returns the ID for Poll.
// It calls release when the verification no longer needs its clients, also if it returns an error.
func (j *Jobs) Start(ctx context.Context, v *Verification, release func()) (id string, err error) {
	j.mu.Lock()
	if j.running >= maxJobs {
		j.mu.Unlock()
		release()
		return "", ErrBusy
	}
	defer j.mu.Unlock()
	ctx, cancel := context.WithCancel(ctx)
	id = rand.Text()
	started := &job{Verification: v, cancel: cancel, done: make(chan struct{})}
	started.abandon = time.AfterFunc(abandonAfter, func() { j.remove(id) })
	if j.byID == nil {
		j.byID = map[string]*job{}
	}
	j.byID[id] = started
	j.running++
	go func() {
		defer close(started.done)
		v.Run(ctx)
		release()
		j.mu.Lock()
		defer j.mu.Unlock()
		j.running--
	}()
	return id, nil
}

// Poll returns the state of a verification when it is done, or after pollTime.
func (j *Jobs) Poll(ctx context.Context, id string) (*api.Verification, error) {
	j.mu.Lock()
	found := j.byID[id]
	j.mu.Unlock()
	if found == nil {
		return nil, ErrUnknown
	}
	found.abandon.Reset(abandonAfter)
	ctx, cancel := context.WithTimeout(ctx, pollTime)
	defer cancel()
	done := false
	select {
	case <-found.done:
		done = true
	case <-ctx.Done():
	}
	state := found.State()
	state.ID, state.Done = id, done
	return &state, nil
}

// Cancel stops a verification and forgets it. It returns the last state.
func (j *Jobs) Cancel(id string) (*api.Verification, error) {
	found := j.remove(id)
	if found == nil {
		return nil, ErrUnknown
	}
	state := found.State()
	state.ID = id
	return &state, nil
}

func (j *Jobs) remove(id string) *job {
	j.mu.Lock()
	defer j.mu.Unlock()
	found := j.byID[id]
	if found != nil {
		found.abandon.Stop()
		found.cancel()
		delete(j.byID, id)
	}
	return found
}
