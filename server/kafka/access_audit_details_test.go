package kafka

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestAuditNamesEveryAppliedTarget(t *testing.T) {
	type target = kmsg.AlterPartitionAssignmentsRequestTopicPartition
	type result = kmsg.AlterPartitionAssignmentsResponseTopicPartition
	asked := kmsg.AlterPartitionAssignmentsRequestTopic{Topic: "t"}
	answer := kmsg.AlterPartitionAssignmentsResponseTopic{Topic: "t"}
	for id := range int32(detailsInLine + 5) {
		asked.Partitions = append(asked.Partitions, target{Partition: id, Replicas: []int32{2}})
		answer.Partitions = append(answer.Partitions, result{Partition: id})
	}
	asked.Partitions = append(asked.Partitions, target{Replicas: []int32{1, 2, 3}}) // rejected as a duplicate
	req := &kmsg.AlterPartitionAssignmentsRequest{Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{asked}}
	got := fmt.Sprint(auditDetailsOf(req).describe(reflect.ValueOf(answer)))
	if strings.Count(got, " to 2") != len(answer.Partitions) {
		t.Error(got)
	}
}
