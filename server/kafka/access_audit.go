package kafka

import (
	"fmt"
	"reflect"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/protocol"
)

// change describes the audit log entries of an API. The field list names the response field that has an entry for each
// changed resource. If it is empty, the whole request is logged as one change.
type change struct{ did, list string }

// changes lists the audited APIs. The ACL and user handlers write their own, more detailed entries.
var changes = map[int16]change{
	protocol.DeleteRecords:      {"deleted records of topic", "Topics"},
	protocol.DeleteGroups:       {"deleted group", "Groups"},
	protocol.OffsetDelete:       {"deleted the offsets in topic", "Topics"},
	protocol.AlterShareOffsets:  {"changed the offsets in topic", "Topics"},
	protocol.DeleteShareOffsets: {"deleted the offsets in topic", "Topics"},
	protocol.AlterClientQuotas:  {"changed the quotas of", "Entries"},
	protocol.AlterReassignments: {"reassigned partitions of topic", "Topics"},
	protocol.ElectLeaders:       {"elected leaders of topic", "Topics"},
	protocol.WriteTxnMarkers:    {"ended the transaction of producer", "Markers"},
	protocol.UpdateFeatures:     {"changed feature levels", ""},
	protocol.UnregisterBroker:   {"unregistered broker", ""},
}

// An audit line ends after namesInLine resources, or after the resource with which it reaches bytesInLine.
const (
	namesInLine = 50
	bytesInLine = 4 << 10
)

// audit logs the changes that the response reports as successful.
func (s *Server) audit(r *requestContext, req kmsg.Request, resp kmsg.Response) {
	c, audited := changes[req.Key()]
	if !audited {
		return
	}
	request, answer := reflect.ValueOf(req).Elem(), reflect.ValueOf(resp).Elem()
	if dry := request.FieldByName("ValidateOnly"); (dry.IsValid() && dry.Bool()) || !succeeded(answer) {
		return
	}
	api, subject := kmsg.NameForKey(req.Key()), describeEntry(request)
	if c.list == "" {
		s.guard.Changed(r.identity, api, strings.TrimSpace(c.did+" "+subject))
		return
	}
	if subject != "" {
		subject = " for group " + subject
	}
	var names []string
	size, details := 0, auditDetailsOf(req)
	flush := func() {
		s.guard.Changed(r.identity, api, c.did+" "+strings.Join(names, ", ")+subject)
		names, size = nil, 0
	}
	for _, entry := range answer.FieldByName(c.list).Seq2() {
		if !succeeded(entry) {
			continue
		}
		for _, name := range details.describe(entry) {
			names, size = append(names, name), size+len(name)
			if len(names) == namesInLine || size >= bytesInLine {
				flush()
			}
		}
	}
	if len(names) > 0 {
		flush()
	}
}

// succeeded reports whether a part of a response has no error. If the part lists topics or partitions, at least one of
// them must also have succeeded.
func succeeded(v reflect.Value) bool {
	if code := v.FieldByName("ErrorCode"); code.IsValid() && code.Int() != 0 {
		return false
	}
	for _, name := range []string{"Topics", "Partitions"} {
		if list := v.FieldByName(name); list.IsValid() && list.Kind() == reflect.Slice && list.Len() > 0 {
			for _, entry := range list.Seq2() {
				if succeeded(entry) {
					return true
				}
			}
			return false
		}
	}
	return true
}

// describeEntry joins the fields that identify the subject of a request or of a response entry.
func describeEntry(v reflect.Value) string {
	var words []string
	for _, name := range []string{"ResourceType", "ResourceName", "Topic", "Group", "GroupID", "BrokerID", "ProducerID", "Entity", "FeatureUpdates", "Feature", "MaxVersionLevel", "Type", "Name"} {
		field := reflect.Indirect(v.FieldByName(name))
		switch {
		case !field.IsValid():
		case field.Kind() == reflect.Slice:
			for _, entry := range field.Seq2() {
				words = append(words, describeEntry(entry))
			}
		default:
			words = append(words, fmt.Sprintf("%.300s", fmt.Sprint(field.Interface())))
		}
	}
	return strings.TrimSpace(strings.Join(words, " "))
}
