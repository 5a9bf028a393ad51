package rocketmq

import (
	"fmt"
	"strconv"
	"strings"
)

// The requests of POP consumers, and of the tools that configure them.
const (
	QueryAssignment     Code = 400
	SetRequestMode      Code = 401
	PopMessage          Code = 200050
	AckMessage          Code = 200051
	ChangeInvisibleTime Code = 200053
)

// Responses to them.
const (
	NoMessage      Code = 208 // the delivery is not the current one
	PollingTimeout Code = 210 // there are no messages
)

// The modes in which a consumer reads a topic.
const (
	ModePull = "PULL"
	ModePop  = "POP"
)

// PropertyCheckpoint holds the Checkpoint of a message for a POP consumer.
const PropertyCheckpoint = "POP_CK"

// Checkpoint names a delivery to a POP consumer, which repeats it in the field extraInfo.
//
//	OFFSET TIME INVISIBLE STAMP 0 BROKER QUEUE OFFSET
type Checkpoint struct {
	Offset          int64
	Time, Invisible int64 // in milliseconds; the client skips a message whose time is over
	Stamp           int32 // RocketMQ's number of a revive queue, the only field that survives ChangeInvisibleTime
	Broker          string
	Queue           int32
}

func (c Checkpoint) String() string {
	return fmt.Sprintf("%d %d %d %d 0 %s %d %d", c.Offset, c.Time, c.Invisible, c.Stamp, c.Broker, c.Queue, c.Offset)
}

// StampOf returns the stamp in the text of a Checkpoint.
func StampOf(checkpoint string) (int32, error) {
	const place = 3
	parts := strings.SplitN(checkpoint, " ", place+2)
	if len(parts) <= place {
		return 0, malformed("the field extraInfo is incomplete")
	}
	stamp, err := strconv.ParseInt(parts[place], 10, 32)
	if err != nil {
		return 0, malformed("the field extraInfo is invalid")
	}
	return int32(stamp), nil
}

// AssignmentRequest is the body of QueryAssignment.
type AssignmentRequest struct {
	Topic    string `json:"topic"`
	Group    string `json:"consumerGroup"`
	ClientID string `json:"clientId"`
}

// Assignment is a queue that a consumer reads. With ModePop, the queue -1 stands for all.
type Assignment struct {
	Queue MessageQueue `json:"messageQueue"`
	Mode  string       `json:"mode"`
}

// AssignmentResponse is the body of the response to QueryAssignment.
type AssignmentResponse struct {
	Assignments []Assignment `json:"messageQueueAssignments"`
}

// RequestMode is the body of SetRequestMode.
type RequestMode struct {
	Topic string `json:"topic"`
	Group string `json:"consumerGroup"`
	Mode  Enum   `json:"mode"`
}
