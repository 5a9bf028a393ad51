package operations

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// A broker knows no controller during an election, and for a moment after it has been paused.
func TestEditOfEndpointsWaitsForTheController(t *testing.T) {
	kafka, err := kfake.NewCluster(kfake.NumBrokers(1))
	testkit.Must(t, err)
	defer kafka.Close()
	cl, err := kgo.NewClient(kgo.SeedBrokers(kafka.ListenAddrs()...))
	testkit.Must(t, err)
	defer cl.Close()

	kafka.ControlKey(kmsg.Metadata.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		resp := req.ResponseKind().(*kmsg.MetadataResponse)
		resp.ControllerID = -1
		return resp, nil, true
	})
	edits := make(chan struct{}, 1)
	kafka.ControlKey(kmsg.IncrementalAlterConfigs.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		edits <- struct{}{}
		return req.ResponseKind(), nil, true
	})

	testkit.Must(t, editEndpoints(t.Context(), NewClient(cl), "t", kmsg.IncrementalAlterConfigOpAppend, "5557"))
	if len(edits) != 1 {
		t.Error("the controller has received no edit, want one")
	}
}
