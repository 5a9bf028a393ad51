package rocketmq

import (
	"encoding/base64"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Requests for the name server's table of settings.
const (
	PutKVConfig Code = 100
	GetKVConfig Code = 101
)

// IllegalOperation is the response to a recall that is not possible.
const IllegalOperation Code = 604

// Names of the properties of delayed, retried, transactional and reply messages.
const (
	PropertyDelayLevel    = "DELAY"
	PropertyDelaySeconds  = "TIMER_DELAY_SEC"
	PropertyDelayMillis   = "TIMER_DELAY_MS"
	PropertyDeliverAt     = "TIMER_DELIVER_MS"
	PropertyRetryTopic    = "RETRY_TOPIC" // the topic from which a retried message first came
	PropertyOriginID      = "ORIGIN_MESSAGE_ID"
	PropertyHalf          = "TRAN_MSG"
	PropertyProducerGroup = "PGROUP"
	PropertyFirstCheck    = "CHECK_IMMUNITY_TIME_IN_SECONDS"
	PropertyChecks        = "TRANSACTION_CHECK_TIMES"
	PropertyReplyTo       = "REPLY_TO_CLIENT"
	PropertyReplyPushed   = "PUSH_REPLY_TIME"
)

// LockRequest is the body of LockBatch and UnlockBatch.
type LockRequest struct {
	Group    string         `json:"consumerGroup"`
	ClientID string         `json:"clientId"`
	Queues   []MessageQueue `json:"mqSet"`
}

// LockResponse is the body of the response to LockBatch.
type LockResponse struct {
	Granted []MessageQueue `json:"lockOKMQSet"`
}

// GroupConfig holds the settings of a consumer group, in UpdateSubscriptionGroup and GetSubscriptionGroups.
type GroupConfig struct {
	Name          string `json:"groupName"`
	Consumes      bool   `json:"consumeEnable"`
	Broadcasts    bool   `json:"consumeBroadcastEnable"`
	NotifyMembers bool   `json:"notifyConsumerIdsChangedEnable"`
	RetryQueues   int32  `json:"retryQueueNums"`
	MaxRetries    int32  `json:"retryMaxTimes"`
	Ordered       bool   `json:"consumeMessageOrderly"`

	RetryPolicy RetryPolicy `json:"groupRetryPolicy,omitzero"`
}

// RetryPolicy has the delays of a group's retries, in milliseconds. The type selects one of the other fields.
type RetryPolicy struct {
	Type       string `json:"type"`
	Customized *struct {
		Next []int64 `json:"next"`
	} `json:"customizedRetryPolicy,omitempty"`
	Exponential *struct {
		Initial    int64 `json:"initial"`
		Max        int64 `json:"max"`
		Multiplier int64 `json:"multiplier"`
	} `json:"exponentialRetryPolicy,omitempty"`
}

// Delays returns the delays up to the one that repeats, or nil if the policy names none.
func (p RetryPolicy) Delays() (delays []time.Duration) {
	const longest, steps = 365 * 24 * time.Hour, 32
	add := func(millis float64) {
		delays = append(delays, time.Duration(min(max(millis, 0), float64(longest.Milliseconds())))*time.Millisecond)
	}
	switch e := p.Exponential; {
	case p.Type == "EXPONENTIAL" && e != nil:
		for i := range steps {
			add(min(float64(e.Initial)*math.Pow(float64(e.Multiplier), float64(i)), float64(e.Max)))
		}
		return slices.Compact(delays)
	case p.Customized != nil:
		for _, millis := range p.Customized.Next {
			add(float64(millis))
		}
	}
	return delays
}

// DefaultGroupConfig returns the settings of a new group.
func DefaultGroupConfig(name string) GroupConfig {
	return GroupConfig{
		Name: name, Consumes: true, Broadcasts: true, NotifyMembers: true, RetryQueues: 1,
		MaxRetries: 16,
	}
}

// RecallHandle identifies a delayed message to RecallMessage. Clients decode the topic and the broker name, and ignore
// the offset.
//
//	Base64 for URLs of: "v1 TOPIC BROKER DUE ID OFFSET"
type RecallHandle struct {
	Topic, Broker string
	Due           int64 // in Unix milliseconds
	ID            string
	Offset        int64 // where the message waits
}

func (h RecallHandle) String() string {
	return base64.URLEncoding.EncodeToString(fmt.Appendf(nil, "v1 %s %s %d %s %d", h.Topic, h.Broker, h.Due, h.ID,
		h.Offset))
}

// ParseRecallHandle is the inverse of RecallHandle.String.
func ParseRecallHandle(text string) (RecallHandle, error) {
	raw, err := base64.URLEncoding.DecodeString(text)
	if words := strings.Split(string(raw), " "); err == nil && len(words) >= 6 && words[0] == "v1" {
		last := len(words) - 1
		due, dueErr := strconv.ParseInt(words[3], 10, 64)
		offset, offsetErr := strconv.ParseUint(words[last], 10, 63)
		if id := strings.Join(words[4:last], " "); dueErr == nil && offsetErr == nil && id != "" {
			return RecallHandle{words[1], words[2], due, id, int64(offset)}, nil
		}
	}
	return RecallHandle{}, malformed("%.100q is not a recall handle", text)
}
