package operations

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// sharedAddresses reports live brokers that advertise the same address. The check does not fail, because the remedy is
// a restart.
func (d *diagnosis) sharedAddresses() {
	brokers := map[string][]int32{}
	for _, b := range d.r.Brokers {
		// A broker without the client's listener has no host.
		if address := strings.ToLower(b.Address); b.Up && strings.LastIndex(address, ":") > 0 {
			brokers[address] = append(brokers[address], b.ID)
		}
	}
	for _, address := range slices.Sorted(maps.Keys(brokers)) {
		if ids := brokers[address]; len(ids) > 1 {
			d.found = append(d.found, Finding{
				Says: fmt.Sprintf("Brokers %s advertise the same address, %s, so clients reach only one of them.",
					idsText(ids), address),
				Next:    []string{"restart each with its own address in advertised.listeners or --kafka-advertise"},
				Warning: true,
			})
		}
	}
}

// lacksListener reports a broker that runs, but to which clients of the command's listener are never sent.
func (d *diagnosis) lacksListener(b Broker) {
	d.trouble(fmt.Sprintf("Broker %d runs, but lacks the listener that this command uses, so such clients cannot "+
		"reach it. It has only %s.", b.ID, strings.Join(b.otherListeners, ", ")),
		"restart it with the same listener names and security settings as the other brokers")
}

// underMinISR reports the partitions that reject writes although they have a leader.
func (d *diagnosis) underMinISR() {
	set := d.r.UnderMinISR
	if set.Partitions == 0 {
		return
	}
	says := hasText(set.Partitions, "partition") +
		" fewer in-sync replicas than min.insync.replicas, so writes with acks=all are rejected"
	if len(set.Topics) > 0 {
		says += ", in " + set.Names()
	}
	d.found = append(d.found, Finding{Says: says + ".", Warning: true})
}

// cappedMinISR names the topics that store fewer copies than their setting asks for.
func (d *diagnosis) cappedMinISR() {
	if s := d.r.Safety; s != nil && s.MinISRCapped.Partitions > 0 {
		d.note(fmt.Sprintf("min.insync.replicas exceeds the replication factor of %s. "+
			"Writes with acks=all wait only for the replicas that exist.", s.MinISRCapped.Names()))
	}
}

// idleThrottle reports throttle rates that have outlived their moves.
func (d *diagnosis) idleThrottle() {
	if len(d.r.Reassigning) > 0 || slices.ContainsFunc(d.r.Brokers, func(b Broker) bool { return b.Leaving }) {
		return
	}
	var throttled []int32
	for _, b := range d.r.Brokers {
		if b.Throttled {
			throttled = append(throttled, b.ID)
		}
	}
	if len(throttled) > 0 {
		d.note("A replication throttle is set on "+BrokersText(throttled)+", although nothing is being moved. "+
			"It can slow down later moves, and replicas that are catching up.",
			"see its settings: "+d.command("config list"),
			"if moves have left it behind: "+d.command("partition reassign --remove-throttle"))
	}
}
