package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// A new cluster of a real broker has the newest features, and quotas that an administrator sets take effect.
func TestFeaturesAndQuotasEndToEnd(t *testing.T) {
	t.Parallel()
	cl := realBroker(t)
	ctx := testContext(t)
	adm := adminOf(cl)
	if _, err := adm.CreateTopic(ctx, 1, 1, nil, "t"); err != nil {
		t.Fatal(err)
	}

	ask := func() map[string]int16 {
		req := kmsg.NewPtrApiVersionsRequest()
		req.ClientSoftwareName, req.ClientSoftwareVersion = "test", "1"
		resp, err := req.RequestWith(ctx, cl)
		if err != nil {
			t.Fatal(err)
		}
		levels := map[string]int16{"epoch": int16(min(resp.FinalizedFeaturesEpoch, 1000))}
		for _, f := range resp.FinalizedFeatures {
			levels[f.Name] = f.MaxVersionLevel
		}
		return levels
	}
	first := ask()
	for name, r := range Features() {
		if first[name] != r.Max {
			t.Errorf("%s is finalized at %d, supported to %d", name, first[name], r.Max)
		}
	}
	if first[meta.FeatureMetadata] != meta.MetadataLevel || first["epoch"] <= 0 {
		t.Errorf("%v", first)
	}
	if first[meta.FeatureTransaction] != 2 || first[meta.FeatureGroup] != 1 {
		t.Errorf("transactions and groups are served: %v", first)
	}
	down := kmsg.NewPtrUpdateFeaturesRequest()
	u := kmsg.NewUpdateFeaturesRequestFeatureUpdate()
	u.Feature, u.MaxVersionLevel, u.UpgradeType = meta.FeatureGroup, 0, meta.SafeDowngrade
	down.FeatureUpdates = append(down.FeatureUpdates, u)
	// A broker may still be registering what it supports.
	testkit.UntilOK(t, "the expected state", func() error {
		resp, err := down.RequestWith(ctx, cl)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.ErrorCode)
	})
	if second := ask(); second[meta.FeatureGroup] != 0 || second["epoch"] <= first["epoch"] {
		t.Errorf("%v after %v", second, first)
	}

	name := "slow"
	if resps, err := adm.AlterClientQuotas(ctx, []kadm.AlterClientQuotaEntry{{
		Entity: kadm.ClientQuotaEntity{{Type: "client-id", Name: &name}},
		Ops:    []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 100}},
	}}); err != nil || resps[0].Err != nil {
		t.Fatal(resps, err)
	}
	described, err := adm.DescribeClientQuotas(ctx, true, []kadm.DescribeClientQuotaComponent{{Type: "client-id", MatchName: &name, MatchType: kmsg.QuotasMatchTypeExact}})
	if err != nil || len(described) != 1 || len(described[0].Values) != 1 || described[0].Values[0].Value != 100 {
		t.Fatalf("%+v %v", described, err)
	}
	for id, throttled := range map[string]bool{"slow": true, "fast": false} {
		p, err := kgo.NewClient(kgo.SeedBrokers(cl.OptValue(kgo.SeedBrokers).([]string)...), kgo.ClientID(id))
		if err != nil {
			t.Fatal(err)
		}
		req := produceRequest("t", [16]byte{}, -1, batchOf(0, string(make([]byte, 2000))))
		meta, err := adm.Metadata(ctx, "t")
		if err != nil {
			t.Fatal(err)
		}
		req.Topics[0].TopicID = [16]byte(meta.Topics["t"].ID)
		resp, err := req.RequestWith(ctx, p)
		if err != nil || resp.Topics[0].Partitions[0].ErrorCode != 0 || (resp.ThrottleMillis > 0) != throttled {
			t.Errorf("%s: %+v %v", id, resp, err)
		}
		p.Close()
	}
}
