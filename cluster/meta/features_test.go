package meta

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"maps"
	"strings"
	"testing"
)

func supports(group, txn int16) map[string]FeatureRange {
	return map[string]FeatureRange{FeatureMetadata: {MetadataLevel, MetadataLevel}, FeatureGroup: {0, group}, FeatureTransaction: {0, txn}}
}

// featured is a world of three brokers that support everything, with all of it finalized.
func featured(t *testing.T) *world {
	w := newWorld(t)
	levels, ok := FirstLevels([]map[string]FeatureRange{supports(1, 2), supports(1, 2)})
	if !ok {
		t.Fatal("founders that know features have no first levels")
	}
	w.must(FinalizeFeatures{Levels: levels})
	for id := range int32(3) {
		w.must(RegisterBroker{Broker: Broker{ID: id, Incarnation: 7, Features: supports(1, 2)}})
	}
	return w
}

func TestFirstLevels(t *testing.T) {
	for _, c := range []struct {
		brokers    []map[string]FeatureRange
		group, txn int16
		ok         bool
	}{
		{[]map[string]FeatureRange{supports(1, 2)}, 1, 2, true},
		{[]map[string]FeatureRange{supports(1, 2), supports(1, 0), supports(0, 2)}, 0, 0, true},
		{[]map[string]FeatureRange{supports(1, 2), nil}, 0, 0, false}, // an older broker
		{nil, 0, 0, false},
	} {
		levels, ok := FirstLevels(c.brokers)
		if ok != c.ok || ok && (levels[FeatureGroup] != c.group || levels[FeatureTransaction] != c.txn) {
			t.Errorf("%v: %v, %v", c.brokers, levels, ok)
		}
		if share, there := levels[FeatureShare]; ok && (share != 0 || !there) {
			t.Error("share.version is decided, and off")
		}
	}
}

func TestFinalizedOnce(t *testing.T) {
	w := featured(t)
	before := w.img.Features
	w.must(FinalizeFeatures{Levels: map[string]int16{FeatureMetadata: MetadataLevel}})
	if w.img.Features.Epoch != before.Epoch || w.img.Feature(FeatureGroup) != 1 {
		t.Error("the first levels were given twice")
	}
	if w.img.Feature(FeatureTransaction) != 2 || w.img.Feature(FeatureStreams) != 0 || w.img.Feature("other") != 0 {
		t.Error(w.img.Features)
	}
	newWorld(t).refused(FinalizeFeatures{Levels: map[string]int16{FeatureGroup: 1}}, ErrInvalid)
}

// A broker that cannot do what the cluster does is kept out, also one that is too old to say so.
func TestRegistrationNeedsTheFeatures(t *testing.T) {
	w := featured(t)
	for _, features := range []map[string]FeatureRange{nil, supports(0, 2), supports(1, 1), {FeatureMetadata: {30, 31}}} {
		e := w.refused(RegisterBroker{Broker: Broker{ID: 9, Incarnation: 1, Features: features}}, ErrUnsupported)
		if !strings.Contains(e.Message, "does not support finalized version") {
			t.Error(e)
		}
	}
	// A broker that registered before features were finalized is not checked. What it supports is stored once features
	// are in effect.
	old := newWorld(t)
	old.must(RegisterBroker{Broker: Broker{ID: 1, Incarnation: 1, Features: supports(1, 2)}})
	if len(old.img.Brokers[1].Features) != 0 {
		t.Error("an image without features holds a broker's")
	}
}

func TestUpdateFeatures(t *testing.T) {
	for _, c := range []struct {
		u    FeatureUpdate
		want string
	}{
		{FeatureUpdate{FeatureTransaction, 1, SafeDowngrade}, ""},
		{FeatureUpdate{FeatureTransaction, 0, UnsafeDowngrade}, ""},
		{FeatureUpdate{FeatureTransaction, 2, Upgrade}, ""}, // what it is
		{FeatureUpdate{FeatureShare, 0, SafeDowngrade}, ""},
		{FeatureUpdate{FeatureTransaction, 1, Upgrade}, "Can't downgrade the version of this feature without"},
		{FeatureUpdate{FeatureTransaction, 3, Upgrade}, "Broker 0 only supports versions 0-2"},
		{FeatureUpdate{FeatureMetadata, 0, UnsafeDowngrade}, "Broker 0 only supports versions 29-29"},
		{FeatureUpdate{FeatureShare, 1, Upgrade}, "Broker 0 does not support this feature"},
		{FeatureUpdate{"nonsense", 0, UnsafeDowngrade}, "Broker 0 does not support this feature"},
		{FeatureUpdate{FeatureGroup, -1, Upgrade}, "cannot be less than 0"},
		{FeatureUpdate{FeatureGroup, 0, 0}, "does not support the given upgrade type"},
	} {
		w := featured(t)
		epoch := w.img.Features.Epoch
		if c.want != "" {
			// All or none: the first of the two would be fine.
			e := w.refused(UpdateFeatures{Updates: []FeatureUpdate{{FeatureGroup, 0, SafeDowngrade}, c.u}}, ErrInvalidUpdate)
			if !strings.Contains(e.Message, c.want) {
				t.Errorf("%+v: %s", c.u, e.Message)
			}
			continue
		}
		changes := w.img.Feature(c.u.Name) != c.u.Level
		w.must(UpdateFeatures{Updates: []FeatureUpdate{c.u}})
		if w.img.Feature(c.u.Name) != c.u.Level || (w.img.Features.Epoch > epoch) != changes {
			t.Errorf("%+v: %+v", c.u, w.img.Features)
		}
	}
	w := featured(t)
	w.must(UpdateFeatures{Updates: []FeatureUpdate{{FeatureGroup, 0, SafeDowngrade}}})
	w.refused(UpdateFeatures{Updates: []FeatureUpdate{{FeatureGroup, 1, SafeDowngrade}}}, ErrInvalidUpdate)
	w.must(RegisterBroker{Broker: Broker{ID: 4, Incarnation: 1, Features: supports(0, 2)}})
	w.must(FenceBroker{ID: 4, Incarnation: 1})
	if e := w.refused(UpdateFeatures{Updates: []FeatureUpdate{{FeatureGroup, 1, Upgrade}}}, ErrInvalidUpdate); !strings.Contains(e.Message, "Broker 4") {
		t.Error("a broker that is down counts:", e)
	}
	newWorld(t).refused(UpdateFeatures{}, ErrFeatureUpdate)
}

// Nothing that an older broker could not read is written before all know it: neither commands nor snapshots.
func TestOldFormatsStay(t *testing.T) {
	w := newWorld(t, "r1")
	made := EncodeImage(w.img)
	if b := made; b[len(imageMagic)] != 1 {
		t.Error("an image without features has version", b[len(imageMagic)])
	}
	w.refused(SetClientQuotas{Entity: QuotaEntity{User: QuotaName{Named, "u"}}, Set: map[string]*float64{QuotaProducerRate: new(1.0)}}, ErrUnsupported)
	w.refused(SetGroupConfigs{Group: "g", Set: map[string]*string{"a": new("b")}}, ErrUnsupported)
	// Written by the version before features: cluster "c", broker 1 on disk 0x65.
	old, err := hex.DecodeString("424d4901020163010001020000000000000065027231000768313a3931393200000000002d433bc0")
	if err != nil {
		t.Fatal(err)
	}
	img, err := DecodeImage(old)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(EncodeImage(img), old) || !bytes.Equal(made, old) {
		t.Errorf("%x", made)
	}
}

func TestClientQuotas(t *testing.T) {
	user := QuotaEntity{User: QuotaName{Named, "u"}}
	ip := QuotaEntity{IP: QuotaName{Named, "10.0.0.1"}}
	w := featured(t)
	w.must(SetClientQuotas{Entity: user, Set: map[string]*float64{QuotaProducerRate: new(5.0), QuotaMutationRate: new(0.5)}})
	first := w.img.ClientQuotas
	w.must(SetClientQuotas{Entity: user, Set: map[string]*float64{QuotaProducerRate: new(5.0), QuotaConsumerRate: nil}})
	if w.img.ClientQuotas != first {
		t.Error("another set without a change")
	}
	w.must(SetClientQuotas{Entity: ip, Set: map[string]*float64{QuotaConnectionRate: new(3.0)}})
	w.must(SetClientQuotas{Entity: user, Set: map[string]*float64{QuotaProducerRate: nil}})
	if got := maps.Collect(w.img.ClientQuotas.Values.All()); len(got) != 2 ||
		!maps.Equal(got[user], map[string]float64{QuotaMutationRate: 0.5}) {
		t.Error(got)
	}
	w.must(SetClientQuotas{Entity: user, Set: map[string]*float64{QuotaMutationRate: nil}})
	w.must(SetClientQuotas{Entity: ip, Set: map[string]*float64{QuotaConnectionRate: nil}})
	if w.img.ClientQuotas != nil || first.Values.Len() != 1 {
		t.Error(w.img.ClientQuotas, first)
	}
	for _, c := range []struct {
		e    QuotaEntity
		key  string
		v    float64
		want string
	}{
		{QuotaEntity{}, QuotaProducerRate, 1, "empty"},
		{QuotaEntity{User: QuotaName{Kind: Named}}, QuotaProducerRate, 1, "1 to 1024 characters"},
		{QuotaEntity{User: QuotaName{Named, "u"}, IP: QuotaName{Kind: DefaultName}}, QuotaConnectionRate, 1, "should not be combined"},
		{QuotaEntity{IP: QuotaName{Named, "nowhere"}}, QuotaConnectionRate, 1, "not a valid IP"},
		{user, QuotaConnectionRate, 1, "Invalid configuration key"},
		{ip, QuotaProducerRate, 1, "Invalid configuration key"},
		{user, "bytes", 1, "Invalid configuration key"},
		{user, QuotaProducerRate, 1.5, "fractional"},
		{user, QuotaProducerRate, -1, "at least 0"},
		{user, QuotaProducerRate, 1e19, "too large"},
		{ip, QuotaConnectionRate, 1 << 31, "too large"},
	} {
		if e := w.refused(SetClientQuotas{Entity: c.e, Set: map[string]*float64{c.key: &c.v}}, ErrInvalid); !strings.Contains(e.Message, c.want) {
			t.Errorf("%+v %s=%v: %s", c.e, c.key, c.v, e.Message)
		}
	}
}

func TestGroupConfigs(t *testing.T) {
	w := featured(t)
	w.must(SetGroupConfigs{Group: "g", Set: map[string]*string{"a": new("1"), "b": new("2")}})
	w.must(SetGroupConfigs{Group: "g", Set: map[string]*string{"a": nil}})
	if got := w.img.GroupConfig("g"); w.img.groupConfigs.Len() != 1 || !maps.Equal(got, map[string]string{"b": "2"}) {
		t.Error(got)
	}
	w.must(SetGroupConfigs{Group: "g", ReplaceAll: true})
	if w.img.groupConfigs.Len() != 0 {
		t.Error(w.img.ConfiguredGroups())
	}
	w.refused(SetGroupConfigs{Group: "", Set: map[string]*string{"a": new("1")}}, ErrInvalid)
	w.refused(SetGroupConfigs{Group: "g", Set: map[string]*string{"": new("1")}}, &Error{Code: 40})
	many := map[string]*string{}
	for k := range MaxConfigs + 1 {
		many[fmt.Sprint(k)] = new("v")
	}
	w.refused(SetGroupConfigs{Group: "g", Set: many}, &Error{Code: 40})
}
