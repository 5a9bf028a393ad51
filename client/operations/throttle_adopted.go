package operations

import (
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/config"
)

// adoptedBrokers returns the brokers whose rates an earlier command has set for moves that are still running, such as
// an interrupted run of the same command. The operation that sees these moves end removes the rates, as that command
// would have done.
//
// Such a command lists each new replica by name, and gives all its brokers one rate for both directions. A permanent
// throttle needs "*" instead, because the entries of a partition are removed when its move ends. If the settings cannot
// be read, nothing is adopted.
func adoptedBrokers(ctx context.Context, adm Client, running Reassignments) []int32 {
	if len(running) == 0 {
		return nil
	}
	v, err := ViewNodes(ctx, adm)
	if err != nil {
		return nil
	}
	rates := readRates(ctx, adm, throttledBrokers(ctx, adm, v))
	if len(rates) == 0 {
		return nil
	}

	// Collect the rates of the brokers that receive a listed replica.
	topics := topicsOfMoves(running.cancellations())
	settings, _ := readSettings(ctx, adm, kmsg.ConfigResourceTypeTopic, topics, config.FollowerThrottledReplicas)
	lists := map[string]replicaList{}
	for topic, s := range settings {
		lists[topic] = parseReplicaList(s[config.FollowerThrottledReplicas].Value)
	}
	ofMoves := map[string]bool{}
	for name, move := range running {
		topic, _, _ := strings.Cut(name, ":")
		for _, id := range move.AddingReplicas {
			if rate := commonRate(rates[id]); rate != "" && lists[topic][replicaName(move.Partition, id)] {
				ofMoves[rate] = true
			}
		}
	}

	// The command has also left its rate on the brokers whose moves have already ended.
	return slices.DeleteFunc(sortedKeys(rates), func(id int32) bool { return !ofMoves[commonRate(rates[id])] })
}

// commonRate returns a broker's own rate if it is the same for both directions, and "" otherwise.
func commonRate(rates namedSettings) string {
	own := ownRates(rates)
	if TextOf(own[0].Value) != TextOf(own[1].Value) {
		return ""
	}
	return TextOf(own[0].Value)
}
