package records

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/textfile"
)

// renumber translates saved offsets for the topics of an export that was restored into empty partitions. The new offset
// is the number of exported records before the old one.
func renumber(offsets []kadm.Offset, export string) error {
	file, err := os.Open(export)
	if err != nil {
		return err
	}
	defer file.Close()
	text, err := textfile.NewReader(file, "utf-8")
	if err != nil {
		return err
	}
	saved := map[base.TopicPartition]int64{}
	for _, o := range offsets {
		saved[base.TopicPartition{Topic: o.Topic, Partition: o.Partition}] = o.At
	}

	// Count the records that the group had read.
	exported, read := map[string]bool{}, map[base.TopicPartition]int64{}
	for decoder, n := json.NewDecoder(text), 1; ; n++ {
		var r struct {
			Topic     string `json:"topic"`
			Partition int32  `json:"partition"`
			Offset    *int64 `json:"offset"`
		}
		err := decoder.Decode(&r)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil || r.Topic == "" || r.Offset == nil {
			return errors.Join(fmt.Errorf("record %d is not from balsa consume -o json", n), err)
		}
		exported[r.Topic] = true
		if part := (base.TopicPartition{Topic: r.Topic, Partition: r.Partition}); *r.Offset < saved[part] {
			read[part]++
		}
	}

	for i, o := range offsets {
		if exported[o.Topic] {
			offsets[i].At = read[base.TopicPartition{Topic: o.Topic, Partition: o.Partition}]
		}
	}
	return nil
}
