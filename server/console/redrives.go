package console

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
)

const (
	// maxRedrives limits the redrives that a broker's console runs or remembers.
	maxRedrives = 32
	// redriveWait is how long a confirmation page waits for the result, before it refers to the queue's page.
	redriveWait = 5 * time.Second
)

// Redrive is a run of `balsa queue redrive` inside this broker.
type Redrive struct {
	Queue   string    `json:"queue"` // the dead-letter queue
	Began   time.Time `json:"began"`
	Running bool      `json:"running"`
	Moved   int64     `json:"moved"`
	Total   int64     `json:"total"`             // the number that was confirmed
	Outcome string    `json:"outcome,omitempty"` // empty while it is running

	vhost, origin, principal string
	err                      error
}

// redrives holds the newest redrives, oldest first.
type redrives struct {
	mu  sync.Mutex // guards all and its elements
	all []*Redrive
}

// add forgets the oldest redrive that has ended if there is no room for a new one.
func (r *redrives) add(job *Redrive) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.all) == maxRedrives {
		ended := slices.IndexFunc(r.all, func(job *Redrive) bool { return !job.Running })
		if ended < 0 {
			return &statusError{http.StatusTooManyRequests, "this broker is running too many redrives"}
		}
		r.all = slices.Delete(r.all, ended, ended+1)
	}
	r.all = append(r.all, job)
	return nil
}

func (r *redrives) update(change func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change()
}

// of returns the running redrives out of a queue, and the last one if it has ended within an hour. For the user who
// began them, it includes those that return the queue's own dead letters.
func (r *redrives) of(vhost, queue, principal string) (list []Redrive) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, job := range slices.Backward(r.all) {
		concerned := job.Queue == queue || (job.origin == queue && job.principal == principal)
		isLast := len(list) == 0 && time.Since(job.Began) < time.Hour
		if job.vhost == vhost && concerned && (job.Running || isLast) {
			list = append(list, *job)
		}
	}
	return list
}

// beginRedrive moves up to job.Total messages in the background, with the visitor's identity. It returns the outcome if
// the redrive ends soon. A request for JSON waits as long as it may.
func (v *visit) beginRedrive(job *Redrive, request api.RedriveRequest) (string, error) {
	adm, err := v.client(v.c.o.Stopping, v.id)
	if err != nil {
		return "", err
	}
	job.Began, job.Running, job.principal = time.Now(), true, v.id.Principal
	all := &v.c.redrives
	if err := all.add(job); err != nil {
		adm.Close()
		return "", err
	}

	done, stopping := make(chan struct{}), v.c.o.Stopping
	go func() {
		defer close(done)
		defer adm.Close()
		progress := func(moved int64) { all.update(func() { job.Moved = moved }) }
		result, err := operations.Redrive(stopping, adm.API(), job.vhost, job.Queue, job.Total, request, progress)
		all.update(func() { job.end(result, err) })
	}()

	wait := v.ctx
	if v.consent != nil {
		var cancel context.CancelFunc
		wait, cancel = context.WithTimeout(wait, redriveWait)
		defer cancel()
	}
	select {
	case <-done:
		return job.Outcome, job.err
	case <-wait.Done():
		return "The redrive has begun. It continues when you leave, and the queue's page shows its progress.", nil
	}
}

func (job *Redrive) end(result api.RedriveResult, err error) {
	job.Running, job.Moved = false, result.Moved
	if err != nil {
		err = missingIn(err, job.vhost, "queue", job.Queue)
		job.err = fmt.Errorf("after %s: %w", humanize.Plural(int(result.Moved), "message"), err)
		job.Outcome = "It failed " + job.err.Error() + "."
		return
	}
	job.Outcome = redriveOutcome(result)
}

func redriveOutcome(result api.RedriveResult) string {
	says := []string{"Moved back: " + humanize.Plural(int(result.Moved), "dead letter") + "."}
	for _, left := range result.Left[:min(len(result.Left), maxProblems)] {
		says = append(says, fmt.Sprintf("%d stayed: %s.", left.Count, leftReason(left)))
	}
	return strings.Join(says, " ")
}
