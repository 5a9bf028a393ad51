package config

import (
	"regexp"
	"strings"
	"time"
)

// Group settings whose values are filters or topic names. The AlterConfigs handler validates them.
const (
	FilterSQL       = "balsa.filter.sql"
	FilterTags      = "balsa.filter.tags"
	GroupQueues     = "balsa.queue"
	DeadLetterTopic = "errors.deadletterqueue.topic.name"
)

// Share is the configuration of a share group. Immutable.
type Share struct {
	SessionTimeout    time.Duration
	HeartbeatInterval time.Duration
	LockDuration      time.Duration
	Renew             bool
	DeliveryLimit     int
	DefaultLimit      bool // neither the group nor the broker sets DeliveryLimit
	MaxLocks          int64
	ReadCommitted     bool

	// ResetEarliest starts the group at the log start offset, and ResetByAge at the first record younger than ResetAge.
	// If neither is set, the group starts at the log end.
	ResetEarliest bool
	ResetByAge    bool
	ResetAge      time.Duration

	DeadLetterTopic string
	CopyDeadRecords bool

	FilterSQL, FilterTags string
}

func shareOf(v values) Share {
	s := Share{
		SessionTimeout:    millis(v.long("share.session.timeout.ms")),
		HeartbeatInterval: millis(v.long("share.heartbeat.interval.ms")),
		LockDuration:      millis(v.long("share.record.lock.duration.ms")),
		Renew:             v.bool("share.renew.acknowledge.enable"),
		DeliveryLimit:     int(v.long("share.delivery.count.limit")),
		MaxLocks:          v.long("share.partition.max.record.locks"),
		ReadCommitted:     v["share.isolation.level"] == "read_committed",
		ResetEarliest:     v["share.auto.offset.reset"] == "earliest",
		DeadLetterTopic:   v[DeadLetterTopic],
		CopyDeadRecords:   v.bool("errors.deadletterqueue.copy.record.enable"),
		FilterSQL:         v[FilterSQL],
		FilterTags:        v[FilterTags],
	}
	s.ResetAge, s.ResetByAge = resetAge(v["share.auto.offset.reset"])
	return s
}

var isoDuration = regexp.MustCompile(`^P(?:(\d{1,5})D)?(?:T((?:\d+H)?(?:\d+M)?(?:\d+(?:\.\d+)?S)?))?$`)

// resetAge parses "by_duration:" followed by an ISO 8601 duration in days, hours, minutes and seconds.
func resetAge(v string) (age time.Duration, ok bool) {
	text, ok := strings.CutPrefix(v, "by_duration:")
	parts := isoDuration.FindStringSubmatch(strings.ToUpper(text))
	if !ok || parts == nil || parts[1]+parts[2] == "" {
		return 0, false
	}
	days, _ := time.ParseDuration("0" + parts[1] + "h") // at most five digits, so it cannot fail
	rest, err := time.ParseDuration("0s" + strings.ToLower(parts[2]))
	age = 24*days + rest
	return age, err == nil && age >= 0
}

// ShareGroupMaxSize bounds the members of a share group.
func (b *Broker) ShareGroupMaxSize() int { return int(b.v.long("group.share.max.size")) }

// ShareSessions bounds the share sessions of a broker.
func (b *Broker) ShareSessions() int { return int(b.v.long("group.share.max.share.sessions")) }

// DeadLetterPrefix is the required prefix for the name of a share group's dead-letter topic.
func (b *Broker) DeadLetterPrefix() string { return b.v["errors.deadletterqueue.topic.name.prefix"] }

// CreateDeadLetterTopics says whether a dead-letter topic that is missing is created.
func (b *Broker) CreateDeadLetterTopics() bool {
	return b.v.bool("errors.deadletterqueue.auto.create.topics.enable")
}
