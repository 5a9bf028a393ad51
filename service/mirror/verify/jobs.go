package verify

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

const (
	maxJobs = 2
	// pollTime is how long a poll waits for the end of a verification.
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
	byID    sync.Map // of *job
	running atomic.Int32
}

type job struct {
	*Verification
	cancel  context.CancelFunc
	done    chan struct{}
	abandon *time.Timer
}

// Start runs a verification until it is done, cancelled or abandoned, or until ctx ends, and returns its ID. The
// verification's clients are closed afterwards, also if Start returns an error.
func (j *Jobs) Start(ctx context.Context, v *Verification) (id string, err error) {
	if j.running.Add(1) > maxJobs {
		j.running.Add(-1)
		v.close()
		return "", ErrBusy
	}
	ctx, cancel := context.WithCancel(ctx)
	id = v.state.ID
	started := &job{Verification: v, cancel: cancel, done: make(chan struct{})}
	started.abandon = time.AfterFunc(abandonAfter, func() { _, _ = j.CancelVerification(id) })
	j.byID.Store(id, started)
	go func() {
		defer close(started.done)
		v.Run(ctx)
		v.close()
		j.running.Add(-1) // before it is reported as done, so that the next one can start
		v.update(func(s *api.Verification) { s.Done = true })
	}()
	return id, nil
}

// PollVerification returns the state of a verification when it is done, or after pollTime.
func (j *Jobs) PollVerification(ctx context.Context, id string) (*api.Verification, error) {
	value, _ := j.byID.Load(id)
	found, ok := value.(*job)
	if !ok {
		return nil, ErrUnknown
	}
	found.abandon.Reset(abandonAfter)
	select {
	case <-found.done:
	case <-time.After(pollTime):
	case <-ctx.Done():
	}
	return found.State(), nil
}

// CancelVerification stops a verification and forgets it. It returns the last state.
func (j *Jobs) CancelVerification(id string) (*api.Verification, error) {
	value, _ := j.byID.LoadAndDelete(id)
	found, ok := value.(*job)
	if !ok {
		return nil, ErrUnknown
	}
	found.abandon.Stop()
	found.cancel()
	return found.State(), nil
}
