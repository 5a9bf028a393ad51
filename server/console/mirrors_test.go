package console_test

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// mirrorMarkup is the name of a group of the source in verifiedMirror.
const mirrorMarkup = "<blink>"

// verifiedMirror starts another broker with the topic copied, mirrors it, and returns the ID of a verification.
func (b *testBroker) verifiedMirror(name string) string {
	b.t.Helper()
	ctx, source := b.t.Context(), start(b.t)
	source.createTopic("copied", 1)
	adm := kadm.NewClient(source.kafka)
	testkit.UntilOK(b.t, "a commit", func() error {
		return adm.CommitAllOffsets(ctx, mirrorMarkup, kadm.OffsetsList{{Topic: "copied", LeaderEpoch: -1}}.Offsets())
	})
	brokers, err := adm.ListBrokers(ctx)
	testkit.Must(b.t, err)
	client := operations.NewClient(b.kafka).API()
	_, err = client.CreateMirror(ctx, api.NewMirror{Name: name, Settings: map[string]string{
		"bootstrap.servers": fmt.Sprint(brokers[0].Host, ":", brokers[0].Port), "mirror.metadata.refresh.interval.ms": "100",
	}})
	testkit.Must(b.t, err)
	b.await("/v1/console/mirror?mirror="+name, `"state":"ready"`)
	v, err := client.StartVerification(ctx, name, "")
	testkit.Must(b.t, err)
	return v.ID
}

// moveIn creates a mirror of RabbitMQ with one queue. Another broker stands in for the source.
func (b *testBroker) moveIn(name string) {
	b.t.Helper()
	source := start(b.t)
	source.call("PUT", object{"durable": true}, "queues", "/", "moved")
	b.call("PUT", object{
		"from":       "amqp://guest:guest@" + source.server.KafkaAddress(),
		"management": "http://" + source.server.HTTPAddress(),
	}, "moves", name)
}

func TestMirrorIsShownPausedAndFailedOver(t *testing.T) {
	t.Parallel()
	b := start(t, "balsa.mirror.dir", "")
	b.expect("no mirror", b.send("GET", "/console/mirrors", ""), http.StatusOK, "There is no mirror.")
	b.verifiedMirror("old")
	b.expect("the list", b.send("GET", "/console/mirrors", ""), http.StatusOK, `href="/console/mirror?mirror=old"`)
	b.expect("the mirror", b.send("GET", "/console/mirror?mirror=old", ""), http.StatusOK, "<bdi>&lt;blink&gt;</bdi>")
	b.expect("another", b.send("GET", "/console/mirror?mirror=new", ""), http.StatusNotFound, "no mirror")

	for _, action := range []string{"empty-topic", "produce"} {
		b.expect(action, b.try(action, "topic", "copied"), http.StatusConflict, "copy in mirror old")
	}

	b.act("pause-mirror", "Pause the mirror old", "mirror", "old")
	b.await("/console/overview", "Mirror old is paused.")
	b.act("resume-mirror", "Resume the mirror old", "mirror", "old")
	b.act("promote-mirror?preview=true", "Promote 1 topic", "mirror", "old", "topics", "cop.*")
	b.expect("a preview", b.send("GET", "/v1/console/mirror?mirror=old", ""), http.StatusOK, `"name":"old","state":"copying"`)
	b.act("failover-mirror", "may be missing", "mirror", "old")
	b.await("/v1/console/mirror?mirror=old", `"name":"old","state":"promoted"`)
}
