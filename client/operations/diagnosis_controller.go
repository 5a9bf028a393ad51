package operations

import (
	"fmt"
	"slices"
)

// applyEmptyDisks marks the brokers with empty disks. They run, but are not up, because they have no vote and no
// replica.
func (r *Status) applyEmptyDisks() {
	for i := range r.Brokers {
		if b := &r.Brokers[i]; slices.Contains(r.emptyDisks, b.ID) {
			b.EmptyDisk = true
			b.NotWorking = true
			b.Up = false
		}
	}
}

// controller reports why there is no controller.
func (d *diagnosis) controller() {
	var voters, down, empty []int32
	for _, b := range d.r.Brokers {
		if !b.Voter {
			continue
		}
		voters = append(voters, b.ID)
		if b.EmptyDisk {
			empty = append(empty, b.ID)
		} else if !b.Up {
			down = append(down, b.ID)
		}
	}
	missing := len(voters)/2 + 1 - (len(voters) - len(down) - len(empty)) // for a majority
	d.noQuorum = len(voters) > 0 && missing > 0

	watch := d.command("cluster status --watch")
	switch {
	case d.noQuorum && missing > len(down):
		d.majorityOnEmptyDisks(voters, empty)
	case d.noQuorum:
		d.majorityDown(voters, down, empty, missing)
	case d.r.Controller >= 0:
	case d.r.fork != "":
		d.trouble("No controller is known: "+d.r.fork+".",
			"keep the data directories of all brokers until you have chosen a history")
	case d.r.Cluster == "" && len(voters) == 0: // waiting for a majority, or to bootstrap a cluster
		d.trouble("This broker has started and knows no cluster yet: it looks for the others.", watch)
	case len(voters) == 0: // older brokers do not report the voters
		d.trouble("No controller is known. Nothing can be created, moved or recovered.", watch)
	default:
		d.trouble("No controller is known. A majority of its voters is up, so one is being elected.", watch)
	}
}

// majorityOnEmptyDisks reports a controller that would have no majority even if all brokers ran.
func (d *diagnosis) majorityOnEmptyDisks(voters, empty []int32) {
	d.trouble(fmt.Sprintf("The controller has no majority: %s vote, and %s. Waiting cannot help, because a broker "+
		"with an empty disk cannot vote, and cannot join without a controller.",
		BrokersText(voters), haveEmptyDisks(empty)),
		"if the old disks still exist, for example as volumes that were not mounted, restart "+BrokersText(empty)+
			" with them",
		`otherwise follow "Recovering the controller" on the manual's page on disaster recovery: `+
			d.program+" cluster recover --help")
}

// majorityDown reports a controller that regains its majority when `missing` of the voters that are down start.
func (d *diagnosis) majorityDown(voters, down, empty []int32, missing int) {
	start := "start " + BrokersText(down)
	if missing < len(down) {
		start = fmt.Sprintf("start %d of %s", missing, BrokersText(down))
	}
	absent := isAre(down) + " down"
	if len(empty) > 0 {
		absent += ", while " + haveEmptyDisks(empty)
	}

	d.trouble(fmt.Sprintf("The controller has no majority: %s vote, and %s. Partitions that have a leader keep "+
		"working. Nothing can be created, moved or recovered.", BrokersText(voters), absent),
		d.startStep(start, down[0]),
		"only if too many of their disks are lost for good: "+d.program+" cluster recover --help")
	d.found[len(d.found)-1].Start = true
}

func haveEmptyDisks(ids []int32) string {
	return idsText(ids) + agree(len(ids), " has restarted on an empty disk", " have restarted on empty disks")
}

// emptyDisk reports a broker that runs without its data. If the controller has no majority, that finding has the steps.
func (d *diagnosis) emptyDisk(id int32) {
	says := fmt.Sprintf("Broker %d runs on an empty disk, without its former replicas.", id)
	if d.noQuorum {
		d.trouble(says)
		return
	}
	d.trouble(says+" It will join as a replacement, and copy them from the other brokers.",
		d.command("cluster status --check --wait"))
}
