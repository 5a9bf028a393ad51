package config

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

const (
	// RocketMQDelayLevels is the counterpart of RocketMQ's messageDelayLevel.
	RocketMQDelayLevels = "balsa.rocketmq.delay.levels"
	// RocketMQUnsignedRoutes lets clients ask for routes without a signature.
	RocketMQUnsignedRoutes = "balsa.rocketmq.unsigned.routes.enable"

	rocketMQPullMessages = "balsa.rocketmq.max.pull.messages"
	rocketMQBrokerName   = "balsa.rocketmq.broker.name"
)

const (
	maxDelayLevels = 1000
	maxLevelDelay  = 365 * 24 * time.Hour
)

// RocketMQClients holds the settings that determine how RocketMQ clients are served. They change only with a restart.
type RocketMQClients struct {
	BrokerName      string          // the name under which consumers see every partition
	DelayLevels     []time.Duration // at least one
	DelayLevelsText string          // in RocketMQ's syntax
	UnsignedRoutes  bool
	MaxPullMessages int64
}

// RocketMQClients parses those settings.
func (b *Broker) RocketMQClients() RocketMQClients {
	levels, _ := parseDelayLevels(b.v[RocketMQDelayLevels]) // the value has been validated
	return RocketMQClients{
		DelayLevels: levels, DelayLevelsText: strings.Join(splitDelayLevels(b.v[RocketMQDelayLevels]), " "),
		UnsignedRoutes: b.v.bool(RocketMQUnsignedRoutes), MaxPullMessages: b.v.long(rocketMQPullMessages),
		BrokerName: b.v[rocketMQBrokerName],
	}
}

func splitDelayLevels(text string) []string {
	return strings.Fields(strings.ReplaceAll(text, ",", " "))
}

func parseDelayLevels(text string) (levels []time.Duration, err error) {
	units := map[byte]time.Duration{'s': time.Second, 'm': time.Minute, 'h': time.Hour, 'd': 24 * time.Hour}
	for _, word := range splitDelayLevels(text) {
		unit := units[word[len(word)-1]]
		n, err := strconv.ParseUint(word[:len(word)-1], 10, 32)
		if err != nil || unit == 0 {
			return nil, fmt.Errorf("%.40q is not a whole number with one of the units s, m, h and d", word)
		}
		if time.Duration(n) > maxLevelDelay/unit {
			return nil, errors.New("a delay can be at most 365d")
		}
		levels = append(levels, time.Duration(n)*unit)
	}
	if len(levels) == 0 || len(levels) > maxDelayLevels {
		return nil, fmt.Errorf("must list 1 to %d delays", maxDelayLevels)
	}
	return levels, nil
}

func delayLevels() (func(string) error, string) {
	return func(v string) error {
		_, err := parseDelayLevels(v)
		return err
	}, "delays in s, m, h or d, separated by spaces or commas"
}

// brokerNames has no separator of RocketMQ's handles and properties, and leaves room for a broker's ID.
var brokerNames = regexp.MustCompile(`^[\w.@-]{1,100}$`)

func brokerName() (func(string) error, string) {
	const form = "1 to 100 letters, digits and the characters . _ - @"
	return func(v string) error {
		if !brokerNames.MatchString(v) {
			return errors.New("must have " + form)
		}
		return nil
	}, form
}
