package operations

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/internal/drops"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// Finding is one thing that an operator should know.
type Finding struct {
	Says string `json:"says"`
	// Next lists the steps to take, mostly commands. It is empty if there is nothing to do, or if an earlier finding
	// already lists the steps.
	Next []string `json:"next,omitempty"`
	// Trouble is true if this finding makes it unsafe to stop another broker.
	Trouble bool `json:"trouble"`
	// Warning is true if clients need attention although the brokers are healthy.
	Warning bool `json:"warning,omitempty"`
	// Well marks the finding that reports healthy brokers.
	Well bool `json:"-"`
	// Start is true if the first step is to start brokers, for which there is no balsa command.
	Start bool `json:"-"`
}

// Diagnose sets r.Diagnosis and r.Healthy. The findings are ordered so that causes come before their effects. The
// argument `program` is the name of the balsa executable, and the function `command` turns a subcommand into a command
// line that reaches the same brokers.
func (r *Status) Diagnose(now time.Time, program string, command func(string) string) {
	slices.SortFunc(r.Brokers, func(a, b Broker) int { return cmp.Compare(a.ID, b.ID) })
	r.applySafety()
	r.applyEmptyDisks()
	if r.Outdated != "" {
		r.Healthy, r.Diagnosis = false, []Finding{{
			Says:    "The state of the cluster is not known, because " + r.Outdated + ". Its view may be out of date.",
			Next:    []string{"ask another broker", "check this broker's log, its disk and its cluster port"},
			Trouble: true,
		}}
		return
	}
	d := &diagnosis{r: r, now: now, program: program, command: command, up: map[int32]bool{}}
	for _, b := range r.Brokers {
		d.up[b.ID] = b.Up
	}
	d.controller()
	d.brokersDown()
	d.fullDisks()
	d.leaderless()
	d.damaged()
	d.underReplicated()
	d.unconfirmed()
	d.waitingToStop()
	d.underMinISR()
	d.sharedAddresses()
	d.security()
	d.refusedPeers()
	d.unauthenticated()
	d.objectStore()
	d.mirrors(true)
	d.found = append(d.found, HoldupFindings(r.Holdups, command)...)
	d.drops(drops.Unwanted)
	d.stuck()
	d.endpoints()
	r.Healthy = !slices.ContainsFunc(d.found, func(f Finding) bool { return f.Trouble })
	problems := len(d.found)

	// These findings never make a stop unsafe. Those that only report progress need no attention.
	if r.WeakEvidence != "" {
		d.note(r.WeakEvidence)
	}
	d.inProgress()
	d.temporaryMessages()
	before := len(d.found)
	d.blockedDecommissions()
	d.idleThrottle()
	d.tooFewReplicas()
	d.cappedMinISR()
	needsAttention := problems > 0 || len(d.found) > before
	d.mirrors(false)
	d.drops(drops.Notable)

	if r.Healthy {
		d.well(problems, needsAttention)
	}
	r.Diagnosis = d.found
}

// well inserts the finding that the brokers are healthy. It comes first, unless there is a warning: it then follows the
// given number of findings.
func (d *diagnosis) well(problems int, needsAttention bool) {
	up := 0
	for _, b := range d.r.Brokers {
		if b.Up {
			up++
		}
	}
	says := "All is well: "
	if needsAttention {
		says = "The brokers are well: "
	}
	says += areText(up, "broker") + " up, every replica is in sync."

	at := 0
	if slices.ContainsFunc(d.found, func(f Finding) bool { return f.Warning }) {
		at = problems
	}
	d.found = slices.Insert(d.found, at, Finding{Says: says, Well: true})
}

type diagnosis struct {
	r        *Status
	now      time.Time
	program  string
	command  func(string) string
	up       map[int32]bool
	noQuorum bool // the controller quorum has lost its majority
	found    []Finding
}

func (d *diagnosis) trouble(says string, next ...string) {
	d.found = append(d.found, Finding{Says: says, Next: next, Trouble: true})
}

func (d *diagnosis) note(says string, next ...string) {
	d.found = append(d.found, Finding{Says: says, Next: next})
}

func (d *diagnosis) brokersDown() {
	// A user who sees no voters may not see all topics either, so any broker may be needed.
	partial := d.r.WeakEvidence != "" && !slices.ContainsFunc(d.r.Brokers, func(b Broker) bool { return b.Voter })
	for _, b := range d.r.Brokers {
		if b.Up || b.Leaving {
			continue
		}
		if b.EmptyDisk {
			d.emptyDisk(b.ID)
			continue
		}
		if len(b.otherListeners) > 0 {
			d.lacksListener(b)
			continue
		}
		f := Finding{Says: fmt.Sprintf("Broker %d is down.", b.ID), Trouble: b.Voter || b.Replicas > 0 || partial}
		if !b.Down.IsZero() {
			f.Says = fmt.Sprintf("Broker %d is down, for %s.", b.ID, max(0, d.now.Sub(b.Down)).Truncate(time.Second))
		}
		if b.NotWorking {
			f.Says = fmt.Sprintf("Broker %d runs, but has not shown that it works.", b.ID)
			f.Next = []string{"unless it is just starting, check its log, its disk and its cluster port"}
			if s := d.r.Safety; s != nil && s.Of(b.ID).Fault != "" {
				f.Says = fmt.Sprintf("Broker %d runs, but does not work: %s.", b.ID, s.Of(b.ID).Fault)
			}
		} else if !d.noQuorum && d.r.dev != nil {
			f.Next = []string{d.startStep("start it", b.ID)}
		} else if !d.noQuorum {
			f.Start = true
			f.Next = []string{
				"start it at " + b.Address,
				fmt.Sprintf("if it is lost, start a replacement with --node-id %d, --join and an empty disk", b.ID) +
					d.credentialAdvice(),
			}
			if d.mayDecommission(b.ID) {
				f.Next = append(f.Next,
					"or remove it from the cluster: "+d.command(fmt.Sprintf("cluster decommission %d", b.ID)))
			}
		}
		d.found = append(d.found, f)
	}
}

// startStep returns a step that starts brokers. In balsa dev, it ends with the command for the given one.
func (d *diagnosis) startStep(text string, id int32) string {
	if d.r.dev == nil {
		return text
	}
	text += fmt.Sprintf(": %s dev start %d", d.program, id)
	if dir := d.r.dev.DataDir; dir != "" {
		text += " --data-dir " + humanize.Shell(dir)
	}
	return text
}

func (d *diagnosis) fullDisks() {
	for _, b := range d.r.Brokers {
		if !b.Up || !b.DiskFull {
			continue
		}
		free := ""
		if b.FreeBytes != nil {
			free = fmt.Sprintf(" (%s free)", humanize.Bytes(*b.FreeBytes))
		}
		d.trouble(fmt.Sprintf("The disk of broker %d is full%s. It rejects records, and brokers with free space lead its partitions. Free some space before you restart any broker.",
			b.ID, free), "find what is large: "+d.command("partition list"), "keep less of it: "+d.command("topic alter TOPIC -c retention.ms=3600000"))
	}
}

func (d *diagnosis) leaderless() {
	var offline, others []Partition
	missing, state := map[int32]bool{}, d.downText()
	for _, p := range d.r.Leaderless {
		available := func(id int32) bool { return d.up[id] && !slices.Contains(p.offline, id) }
		down := slices.DeleteFunc(slices.Clone(p.Replicas), available)
		if 2*len(down) < len(p.Replicas) {
			others = append(others, p)
			continue
		}
		offline = append(offline, p)
		for _, id := range down {
			if d.up[id] || slices.Contains(d.r.emptyDisks, id) { // such a broker runs already
				state = downOrEmpty
			} else {
				missing[id] = true
			}
		}
	}
	if len(offline) > 0 {
		var next []string
		if !d.noQuorum {
			if len(missing) > 0 {
				next = append(next, "start "+BrokersText(sortedKeys(missing)))
			}
			next = append(next, "if the disks are lost for good: "+d.command("partition recover --all"))
		}
		d.trouble(fmt.Sprintf("%s no leader, because half of their replicas or more are %s: %s.",
			hasText(len(offline), "partition"), state, fewNames(offline)), next...)
	}
	others = d.leaderlessInRestore(others)
	if len(others) > 0 {
		first := fewNames(usersFirst(others)[:1])
		next := []string{d.command("partition describe " + first)}
		if !d.noQuorum && d.r.Controller >= 0 && !d.hasOnlyDamagedReplicas(usersFirst(others)[0]) {
			next = append(next, "if it stays so, see what recovery would lose: "+d.command("partition recover "+first))
		}
		d.trouble(fmt.Sprintf("%s no leader, though enough replicas are up: %s.", hasText(len(others), "partition"), fewNames(others)), next...)
	}
}

// hasOnlyDamagedReplicas reports whether a recovery of the partition would have no log to choose.
func (d *diagnosis) hasOnlyDamagedReplicas(p Partition) bool {
	intact := func(broker int32) bool {
		return !slices.ContainsFunc(d.r.Damaged, func(r DamagedReplica) bool {
			return r.Damaged && r.Broker == broker && r.Topic == p.Topic && r.Partition == p.Partition
		})
	}
	return !slices.ContainsFunc(p.Replicas, intact)
}

func (d *diagnosis) damaged() {
	if n := len(d.r.Damaged); n > 0 {
		d.trouble(areText(n, "replica")+" out of service; the list below says what each waits for.", d.command("cluster status --watch"))
	}
}

// underReplicated reports replicas that are out of sync. It distinguishes replicas that are catching up from replicas
// on brokers that are down.
func (d *diagnosis) underReplicated() {
	behind, slow, short := 0, map[int32]bool{}, 0
	for _, p := range d.r.UnderReplicated {
		if p.Leader < 0 {
			continue
		}
		late := false
		for _, id := range p.Replicas {
			if d.up[id] && !slices.Contains(p.InSync, id) && !slices.Contains(p.Adding, id) {
				slow[id], late = true, true
			}
		}
		if late {
			behind++
		} else {
			short++
		}
	}
	if behind > 0 {
		d.trouble(fmt.Sprintf("%s replicas that are not in sync on %s: they are catching up.",
			hasText(behind, "partition"), BrokersText(sortedKeys(slow))),
			d.command("cluster status --check --wait"))
	}
	if short > 0 {
		d.trouble(areText(short, "partition") + " under-replicated because brokers are " + d.downText() + ".")
	}
}

// mayDecommission reports whether another broker can take each replica of a broker that is down. PlanDecommission
// refuses otherwise.
func (d *diagnosis) mayDecommission(id int32) bool {
	return !slices.ContainsFunc(slices.Concat(d.r.UnderReplicated, d.r.Leaderless), func(p Partition) bool {
		isFree := func(b Broker) bool { return b.Up && !b.Drained && !b.Leaving && !slices.Contains(p.Replicas, b.ID) }
		return slices.Contains(p.Replicas, id) && !slices.ContainsFunc(d.r.Brokers, isFree)
	})
}

const downOrEmpty = "down or on empty disks"

// downText describes the brokers that are not up.
func (d *diagnosis) downText() string {
	if len(d.r.emptyDisks) > 0 {
		return downOrEmpty
	}
	return "down"
}

// inProgress reports the drains, decommissions and reassignments in progress.
func (d *diagnosis) inProgress() {
	for _, b := range d.r.Brokers {
		switch {
		case b.blocked != "": // see blockedDecommissions
		case b.Leaving:
			d.note(fmt.Sprintf("Broker %d is being decommissioned.", b.ID), d.command(fmt.Sprintf("cluster decommission %d --wait", b.ID)))
		case b.Drained:
			d.note(fmt.Sprintf("Broker %d is drained.", b.ID), d.command(fmt.Sprintf("cluster undrain %d", b.ID)))
		}
	}
	if n := len(d.r.Reassigning); n > 0 {
		d.note(areText(n, "partition")+" being moved"+RaisedText(d.r.Reassigning)+".", d.command("partition reassignments --watch"))
	}
}

// blockedDecommissions reports the first reason for which each decommission waits.
func (d *diagnosis) blockedDecommissions() {
	for _, b := range d.r.Brokers {
		if b.blocked != "" {
			d.note(fmt.Sprintf("Broker %d is being decommissioned, and waits: %s.", b.ID, b.blocked),
				d.command(fmt.Sprintf("cluster decommission %d --wait", b.ID)))
		}
	}
}

// fewNames names up to three partitions and counts the rest. Partitions of internal topics come last.
func fewNames(list []Partition) string {
	const most = 3
	list = usersFirst(list)
	var names []string
	for _, p := range list[:min(most, len(list))] {
		names = append(names, fmt.Sprintf("%s:%d", p.Topic, p.Partition))
	}
	if rest := len(list) - len(names); rest > 0 {
		names = append(names, fmt.Sprintf("%d more", rest))
	}
	return strings.Join(names, ", ")
}

// usersFirst returns a copy of the list with the partitions of internal topics at the end.
func usersFirst(list []Partition) []Partition {
	list = slices.Clone(list)
	slices.SortStableFunc(list, func(a, b Partition) int {
		switch {
		case a.Internal == b.Internal:
			return 0
		case a.Internal:
			return 1
		}
		return -1
	})
	return list
}

// BrokersText returns "broker 2" or "brokers 1, 2 and 3".
func BrokersText(ids []int32) string {
	return agree(len(ids), "broker ", "brokers ") + idsText(ids)
}

func idsText(ids []int32) string {
	var words []string
	for _, id := range ids {
		words = append(words, strconv.Itoa(int(id)))
	}
	if len(words) < 2 {
		return strings.Join(words, "")
	}
	return strings.Join(words[:len(words)-1], ", ") + " and " + words[len(words)-1]
}

// agree returns the form of a word that agrees with the number n.
func agree(n int, singular, plural string) string {
	if n == 1 {
		return singular
	}
	return plural
}

func isAre(ids []int32) string          { return idsText(ids) + agree(len(ids), " is", " are") }
func areText(n int, noun string) string { return humanize.Plural(n, noun) + agree(n, " is", " are") }

func hasText(n int, noun string) string { return humanize.Plural(n, noun) + agree(n, " has", " have") }
