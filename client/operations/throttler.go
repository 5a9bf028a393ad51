package operations

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// A Throttler applies one rate to the moves of an operation, and remembers the settings that it replaces. With a Rate
// of 0 it does nothing.
type Throttler struct {
	Rate int64 // bytes per second and broker

	earlier map[int32]namedSettings // the previous rates of each throttled broker; nil if it did not respond
	pending []int32                 // the brokers that have not confirmed the new rate
	undo    map[string]listChange   // by topic: the change that restores its lists
	removes []int32                 // the brokers that this operation decommissions
	adopted []int32                 // the brokers whose earlier rates belong to running moves; see adoptedBrokers
}

var rateSettings = []string{config.LeaderThrottledRate, config.FollowerThrottledRate}

// Check asks the brokers whether they would accept the throttle.
func (t *Throttler) Check(ctx context.Context, adm Client, th Throttle) error {
	changes, _, err := th.listChanges(ctx, adm)
	if err == nil {
		err = alterLists(ctx, adm, changes, true)
	}
	if err == nil {
		err = alterRates(ctx, adm, th.Brokers, t.rateChanges(), true)
	}
	if err != nil {
		return fmt.Errorf("the throttle cannot be set: %w; nothing was changed", err)
	}
	return nil
}

// Set extends the topics' lists of throttled replicas, and sets the rate on the brokers that do not have it yet. A rate
// that an operator has changed since an earlier call stays. One that another operation has removed is set again.
func (t *Throttler) Set(ctx context.Context, adm Client, th Throttle) error {
	changes, undo, err := th.listChanges(ctx, adm)
	if err != nil {
		return err
	}
	if t.earlier == nil {
		t.earlier, t.undo = map[int32]namedSettings{}, map[string]listChange{}
		t.adopted = adoptedBrokers(ctx, adm, th.running)
		th.Brokers = slices.Concat(th.Brokers, except(t.adopted, th.Brokers))
	}
	for _, back := range undo {
		if _, saved := t.undo[back.topic]; !saved {
			t.undo[back.topic] = back
		}
	}
	if err := alterLists(ctx, adm, changes, false); err != nil {
		return err
	}
	for id, rates := range readRates(ctx, adm, except(th.Brokers, t.unreported())) {
		if _, known := t.earlier[id]; !known || (rates != nil && !hasOwnRate(rates)) {
			t.earlier[id] = rates
			t.pending = append(t.pending, id)
		}
	}
	if err := alterRates(ctx, adm, t.pending, t.rateChanges(), false); err != nil {
		return err
	}
	t.pending = nil
	return nil
}

// unreported returns the throttled brokers whose earlier rates are unknown.
func (t *Throttler) unreported() []int32 {
	return slices.DeleteFunc(sortedKeys(t.earlier), func(id int32) bool { return t.earlier[id] != nil })
}

// limit throttles the moves that are about to start, and the reassignments in progress.
func (t *Throttler) limit(ctx context.Context, adm Client, moves []Move) (Throttle, error) {
	if t.Rate == 0 {
		return Throttle{}, nil
	}
	running, err := requireReassignments(ctx, adm)
	if err != nil {
		return Throttle{}, err
	}
	th := ThrottleOf(moves, running)
	return th, t.Set(ctx, adm, th)
}

func (t *Throttler) rateChanges() []SettingChange {
	rate := strconv.FormatInt(t.Rate, 10)
	return []SettingChange{{config.LeaderThrottledRate, &rate}, {config.FollowerThrottledRate, &rate}}
}

// End restores the earlier rates after the moves have ended. It keeps the throttle while other reassignments or
// decommissions are in progress, because it applies to them too, but does not leave their limit raised.
func (t *Throttler) End(ctx context.Context, adm Client, notes io.Writer) error {
	if t.earlier == nil {
		return nil
	}
	running, err := requireReassignments(ctx, adm)
	if err != nil {
		return err
	}
	v, err := ViewNodes(ctx, adm)
	if err != nil {
		return err
	}
	leaves := func(n Node) bool { return n.Leaving && !slices.Contains(t.removes, n.ID) }
	if len(running) > 0 || slices.ContainsFunc(v.Nodes, leaves) {
		if len(t.earlier) > 0 {
			fmt.Fprintln(notes, "Other reassignments are under way.")
		}
		return t.restoreLower(ctx, adm, notes)
	}

	// The moves for which the adopted rates were set have ended too, so these rates are not restored.
	for _, id := range t.adopted {
		if _, replaced := t.earlier[id]; replaced {
			t.earlier[id] = namedSettings{}
		}
	}
	for _, id := range t.unreported() {
		fmt.Fprintf(notes, "Broker %d did not report its earlier throttle rate, so none is restored.\n", id)
	}

	// The other earlier settings may still be those of an interrupted run, whose moves had ended before this one.
	kept := t.earlierRates(func(id int32, _ string) bool { return !slices.Contains(t.removes, id) })
	for _, topic := range sortedKeys(t.undo) {
		if t.undo[topic].keepsAll {
			kept = append(kept, "all replicas of "+topic)
		}
	}
	untouched := except(throttledBrokers(ctx, adm, v), slices.Concat(sortedKeys(t.earlier), t.removes))
	if err := t.restore(ctx, adm); err != nil {
		return err
	}
	if len(kept) > 0 {
		fmt.Fprintf(notes, "The earlier throttle (%s) applies %s\n", humanize.List(kept, 20), untilRemoved)
	}
	if len(untouched) > 0 {
		fmt.Fprintln(notes, throttleStays(untouched))
	}
	return nil
}

// restoreLower restores the earlier rates that were lower than t.Rate, unless they have been changed again since.
func (t *Throttler) restoreLower(ctx context.Context, adm Client, notes io.Writer) error {
	now := readRates(ctx, adm, except(sortedKeys(t.earlier), t.removes))
	var restored []int32
	for _, id := range sortedKeys(now) {
		changes := slices.DeleteFunc(ownRates(t.earlier[id]), func(c SettingChange) bool {
			rate, err := strconv.ParseInt(TextOf(c.Value), 10, 64)
			return err != nil || rate >= t.Rate || TextOf(now[id][c.Name].Value) != strconv.FormatInt(t.Rate, 10)
		})
		if len(changes) == 0 {
			continue
		}
		if err := alterRates(ctx, adm, []int32{id}, changes, false); err != nil {
			return err
		}
		restored = append(restored, id)
		t.earlier[id] = namedSettings{} // The broker stays throttled, but no rate of it is replaced any more.
	}
	if len(restored) > 0 {
		fmt.Fprintf(notes, "Their lower throttle applies again on %s.\n", BrokersText(restored))
	}
	return nil
}

const untilRemoved = "until you run balsa partition reassign --remove-throttle."

// earlierRates describes those of the brokers' earlier rates that match.
func (t *Throttler) earlierRates(match func(broker int32, rate string) bool) (texts []string) {
	for _, id := range sortedKeys(t.earlier) {
		for _, c := range ownRates(t.earlier[id]) {
			if c.Value != nil && match(id, *c.Value) {
				texts = append(texts, fmt.Sprintf("%s bytes/s on broker %d", *c.Value, id))
			}
		}
	}
	return slices.Compact(texts)
}

func (t *Throttler) restore(ctx context.Context, adm Client) error {
	failures := []error{alterLists(ctx, adm, slices.Collect(maps.Values(t.undo)), false)}
	for _, id := range sortedKeys(t.earlier) {
		err := alterRates(ctx, adm, []int32{id}, ownRates(t.earlier[id]), false)
		if err == nil {
			delete(t.earlier, id)
		}
		failures = append(failures, err)
	}
	return errors.Join(failures...)
}

// Remaining describes the throttle that is still set and the rates that it replaced, or returns "" if there is none.
func (t *Throttler) Remaining() string {
	if len(t.earlier) == 0 {
		return ""
	}
	text := throttleStays(sortedKeys(t.earlier))
	replaced := t.earlierRates(func(_ int32, rate string) bool { return rate != strconv.FormatInt(t.Rate, 10) })
	if len(replaced) > 0 {
		text += " It replaced " + strings.Join(replaced, ", ") + "."
	}
	return text
}

func throttleStays(brokers []int32) string {
	return "The throttle stays set on brokers " + humanize.Ints(brokers) + " " + untilRemoved
}

// RemainingThrottle names the brokers that report a throttle rate of their own, or returns "" if none does.
func RemainingThrottle(ctx context.Context, adm Client) string {
	ctx, cancel := context.WithTimeout(ctx, StatusTimeout)
	defer cancel()
	v, err := ViewNodes(ctx, adm)
	if err != nil {
		return "" // The note is optional.
	}
	if brokers := throttledBrokers(ctx, adm, v); len(brokers) > 0 {
		return throttleStays(brokers)
	}
	return ""
}

// throttledBrokers returns the live brokers that report a throttle rate of their own.
func throttledBrokers(ctx context.Context, adm Client, v *View) []int32 {
	var brokers []int32
	for _, n := range v.Nodes {
		if n.Up && n.mayThrottle() {
			brokers = append(brokers, n.ID)
		}
	}
	rates := readRawRates(ctx, adm, brokers)
	maps.DeleteFunc(rates, func(_ int32, r namedSettings) bool {
		return !slices.ContainsFunc(rateSettings,
			func(name string) bool { return r[name].Source == kmsg.ConfigSourceDynamicBrokerConfig })
	})
	return sortedKeys(rates)
}

func hasOwnRate(rates namedSettings) bool {
	return slices.ContainsFunc(ownRates(rates), func(c SettingChange) bool { return c.Value != nil })
}

// ownRates returns the changes that give a broker these rates again. Inherited rates become deletions.
func ownRates(rates namedSettings) (changes []SettingChange) {
	for _, name := range rateSettings {
		change := SettingChange{Name: name}
		if rates[name].Source == kmsg.ConfigSourceDynamicBrokerConfig {
			change.Value = rates[name].Value
		}
		changes = append(changes, change)
	}
	return changes
}

// readRates returns the throttle rates of each broker, or nil for a broker that does not report them.
func readRates(ctx context.Context, adm Client, brokers []int32) map[int32]namedSettings {
	rates := readRawRates(ctx, adm, brokers)
	for id := range rates {
		for _, c := range rates[id] {
			if c.IsSensitive { // Some versions of Apache Kafka hide the value.
				rates[id] = nil
			}
		}
	}
	return rates
}

// readRawRates is readRates, but includes settings whose values are hidden.
func readRawRates(ctx context.Context, adm Client, brokers []int32) map[int32]namedSettings {
	ctx, cancel := adm.optional(ctx)
	defer cancel()
	names := make([]string, len(brokers))
	for i, id := range brokers {
		names[i] = strconv.Itoa(int(id))
	}
	settings, _ := readSettings(ctx, adm, kmsg.ConfigResourceTypeBroker, names, rateSettings...)
	rates := map[int32]namedSettings{}
	for i, id := range brokers {
		rates[id] = settings[names[i]]
	}
	return rates
}

// alterRates changes the settings of brokers. It skips a broker that is no longer registered.
func alterRates(ctx context.Context, adm Client, brokers []int32, changes []SettingChange, validateOnly bool) error {
	var failures []error
	for _, id := range brokers {
		target := ConfigTarget{kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(id))}
		err := AlterConfigs(ctx, adm, []ConfigTarget{target}, changes, validateOnly)[target]
		if err != nil && !errors.Is(err, kerr.BrokerIDNotRegistered) {
			failures = append(failures, err)
		}
	}
	return joinFirst(failures)
}
