package operations

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

func TestStatusSaysWhatIsTheMatterWithARunningBroker(t *testing.T) {
	for want, change := range map[string]func(r *Status, third *api.BrokerSafety){
		"Broker 3 was told to stop, and keeps running for now: it is needed": func(_ *Status, third *api.BrokerSafety) {
			third.WaitsToStop, third.Reason = true, "it is needed"
		},
		"Broker 3 runs, but does not work: its disk is old": func(_ *Status, third *api.BrokerSafety) {
			third.Up, third.NotWorking, third.Fault = false, true, "its disk is old"
		},
		"Broker 3 runs, but lacks the listener": func(r *Status, _ *api.BrokerSafety) {
			r.Brokers = r.Brokers[:2]
			r.registered[2].Kafka = []meta.Listener{{Name: "PLAINTEXT"}}
			r.addOtherListeners([]Node{{ID: 1}, {ID: 2}})
		},
	} {
		view := viewOf("uuu")
		view.Controller = 1
		r := StatusOf(view)
		r.Safety = &api.Safety{}
		for _, b := range r.Brokers {
			safe := api.BrokerSafety{ID: b.ID, Up: true, CanStop: true, HasMetadata: true}
			r.Safety.Brokers = append(r.Safety.Brokers, safe)
		}
		change(r, &r.Safety.Brokers[2])

		r.Diagnose(time.Now(), "balsa", func(command string) string { return command })
		got := fmt.Sprint(r.Diagnosis)
		if !strings.Contains(got, want) || strings.Contains(got, "All is well") || strings.Contains(got, "is down") {
			t.Errorf("the diagnosis is %s, want only %q", got, want)
		}
	}
}
