package meta

import (
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// A broker that installs a snapshot has not seen the versions before it, in which anything may have happened.
func TestNothingCountsAsUnchangedAcrossASnapshot(t *testing.T) {
	x, missing := QueueName{DefaultVHost, "x"}, QueueName{DefaultVHost, "missing"}
	commands := []Command{
		SetVHost{Name: "v", Exists: true},
		SetExchange{Name: x, Exchange: Exchange{Type: "direct"}},
		Bind{Source: x, Binding: Binding{Exchange: "amq.direct"}},
		DeleteExchange{Name: missing},
		Unbind{Source: x, Binding: Binding{Exchange: "amq.topic"}},
	}
	old := NewImage()
	old.Features = Features{Epoch: 1, Levels: map[string]int16{FeatureBalsa: BalsaLevel}}
	for _, c := range commands {
		var err error
		old, _, err = Apply(old, old.Version+1, c)
		testkit.Must(t, err)
	}

	applied, _, _ := Apply(old, old.Version+1, Sequence{})
	decoded, err := DecodeImage(EncodeImage(applied))
	testkit.Must(t, err)
	for _, c := range commands {
		if fromLog, fromSnapshot := applied.Unchanged(old, c), decoded.Unchanged(old, c); !fromLog || fromSnapshot {
			t.Errorf("%T is unchanged: %v after a command, %v after a snapshot; want true, false",
				c, fromLog, fromSnapshot)
		}
	}
}
