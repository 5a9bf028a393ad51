package kafka

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/humanize"
)

// detailsInLine bounds the partitions or settings that follow the name of a resource in an audit line.
const detailsInLine = 100

// auditDetails holds what a request asked for, which its response does not repeat.
type auditDetails map[auditTarget][]string

// auditTarget is a resource, as describeEntry names it, or one of its partitions.
type auditTarget struct {
	resource  string
	partition int32 // -1 for the whole resource
}

func auditDetailsOf(req kmsg.Request) auditDetails {
	d := auditDetails{}
	switch req := req.(type) {
	case *kmsg.AlterClientQuotasRequest:
		for _, e := range req.Entries {
			addDetails(d, e, e.Ops, quotaOpText)
		}
	case *kmsg.AlterPartitionAssignmentsRequest:
		for _, t := range req.Topics {
			for _, p := range t.Partitions {
				target := "cancelled"
				if p.Replicas != nil {
					target = "to " + humanize.Ints(p.Replicas[:min(len(p.Replicas), detailsInLine)])
				}
				if key := (auditTarget{t.Topic, p.Partition}); d[key] == nil { // A repeated entry is rejected.
					d[key] = []string{target}
				}
			}
		}
	}
	return d
}

// addDetails describes the items of one entry of a request.
func addDetails[T any](d auditDetails, entry any, items []T, text func(T) string) {
	target := auditTarget{describeEntry(reflect.ValueOf(entry)), -1}
	for _, item := range items {
		d[target] = append(d[target], text(item))
	}
}

// describe names a successful entry of the response, with its settings or the partitions that were changed. It
// repeats the name for every detailsInLine of them.
func (d auditDetails) describe(entry reflect.Value) (parts []string) {
	name := describeEntry(entry)
	details := d[auditTarget{name, -1}]
	if partitions := entry.FieldByName("Partitions"); partitions.Kind() == reflect.Slice {
		for _, p := range partitions.Seq2() {
			if succeeded(p) {
				details = append(details, d.describePartition(name, p))
			}
		}
	}
	if len(details) == 0 {
		return []string{name}
	}
	for some := range slices.Chunk(details, detailsInLine) {
		parts = append(parts, name+" ("+humanize.List(some, detailsInLine)+")")
	}
	return parts
}

func (d auditDetails) describePartition(topic string, p reflect.Value) string {
	id := int32(p.FieldByName("Partition").Int())
	if deleted, ok := reflect.TypeAssert[kmsg.DeleteRecordsResponseTopicPartition](p); ok {
		return fmt.Sprintf("partition %d before offset %d", id, deleted.LowWatermark)
	}
	return strings.TrimSpace(fmt.Sprintf("partition %d %s", id, strings.Join(d[auditTarget{topic, id}], " ")))
}

func quotaOpText(op kmsg.AlterClientQuotasRequestEntryOp) string {
	if op.Remove {
		return fmt.Sprintf("unset %.200s", op.Key)
	}
	return fmt.Sprintf("%.200s=%.16g", op.Key, op.Value)
}
