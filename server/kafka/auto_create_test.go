package kafka

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/auth"
)

func TestAutomaticCreationIsChargedAndAudited(t *testing.T) {
	node := newMetaNode(1, 2).featured(t)
	oneTopic := map[string]*float64{meta.QuotaMutationRate: new(0.01)}
	everyUser := meta.QuotaEntity{User: meta.QuotaName{Kind: meta.DefaultName}}
	node.put(t, meta.SetClientQuotas{Entity: everyUser, Set: oneTopic})

	settings, err := config.NewBroker(map[string]string{"auto.create.topics.enable": "true"})
	testkit.Must(t, err)
	current := func() *config.Broker { return settings }
	var log strings.Builder
	logger := slog.New(slog.NewTextHandler(&log, nil))
	guard := auth.New(auth.Options{Config: current, Image: node.Image, Logger: logger})
	s, err := newServer(Options{Node: node, Config: current}, func(o *testOptions) { o.Guard = guard })
	testkit.Must(t, err)

	req := kmsg.NewPtrMetadataRequest()
	req.AllowAutoTopicCreation = true
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: new("first")}, {Topic: new("second")}}
	codes := s.autoCreate(&requestContext{ctx: t.Context(), client: detached(t, s).client}, req)

	if node.Image().Topic("second") != nil || codes["second"] != protocol.LeaderNotAvailable {
		t.Errorf("a topic over the quota was created or has the code %d, want a retriable refusal", codes["second"])
	}
	const want = `api=Metadata what="created topic first (partitions=3, replicas=2)"`
	if !strings.Contains(log.String(), want) {
		t.Errorf("the automatic creation logged %q, want %q", log.String(), want)
	}
}
