package verify

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// startUnanswered starts a verification of clusters that never answer. The channel is closed when it is released.
func startUnanswered(t *testing.T, jobs *Jobs) (id string, released <-chan struct{}, err error) {
	refuse := func(context.Context, string, string) (net.Conn, error) { return nil, errors.New("no network") }
	source, err := kgo.NewClient(kgo.Dialer(refuse))
	testkit.Must(t, err)
	mirror, err := kgo.NewClient(kgo.Dialer(refuse))
	testkit.Must(t, err)
	id, err = jobs.Start(t.Context(), New(source, mirror, []Partition{{Topic: "orders"}}, api.Verification{}))
	return id, mirror.Context().Done(), err
}

func TestUnreachableClusterIsAnErrorAndNoSuccess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var jobs Jobs
		id, _, err := startUnanswered(t, &jobs)
		testkit.Must(t, err)
		for {
			v, err := jobs.PollVerification(t.Context(), id)
			testkit.Must(t, err)
			if v.Done {
				if v.ErrorCount != 1 || len(v.Errors) != 1 {
					t.Errorf("%+v", v)
				}
				break
			}
		}
		time.Sleep(abandonAfter + time.Second)
		if _, err := jobs.PollVerification(t.Context(), id); !errors.Is(err, ErrUnknown) {
			t.Errorf("an abandoned verification is still known: %v", err)
		}
	})
}

func TestVerificationsAreLimitedUntilOneIsCancelled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var jobs Jobs
		running := map[string]<-chan struct{}{}
		for range maxJobs {
			id, released, err := startUnanswered(t, &jobs)
			testkit.Must(t, err)
			running[id] = released
		}
		_, released, err := startUnanswered(t, &jobs)
		if <-released; !errors.Is(err, ErrBusy) {
			t.Errorf("one verification too many: %v", err)
		}
		for id, released := range running {
			_, err := jobs.CancelVerification(id)
			testkit.Must(t, err)
			<-released
		}
		synctest.Wait()
		id, released, err := startUnanswered(t, &jobs)
		testkit.Must(t, err)
		_, err = jobs.CancelVerification(id)
		testkit.Must(t, err)
		<-released
	})
}
