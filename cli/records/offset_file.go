package records

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/textfile"
)

// fileOffset is one entry of an offsets file: a line of CSV, or a JSON object.
type fileOffset struct {
	Group     string `json:"group,omitempty"` // empty if the file has only one group
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	Metadata  string `json:"metadata,omitempty"` // what the group committed with the offset

	location string // line and column in the file
}

// readOffsetFile reads a group's offsets from a file. It ignores the lines of other groups.
func readOffsetFile(c *cli.Context, name, group string) ([]kadm.Offset, error) {
	fail := func(err error) ([]kadm.Offset, error) {
		return nil, base.Usagef("--to-file %s: %v", name, err)
	}
	b, err := base.ReadDocument(c, name)
	if err != nil {
		return fail(err)
	}
	rows, err := parseOffsets(b)
	if err != nil {
		return fail(err)
	}
	var offsets []kadm.Offset
	groups := map[string]bool{}
	seen := map[string]string{}
	for _, r := range rows {
		groups[r.Group] = true
		if r.Group != "" && r.Group != group {
			continue
		}
		key := fmt.Sprintf("%s:%d", r.Topic, r.Partition)
		if first, twice := seen[key]; twice {
			return fail(fmt.Errorf("%s: %s is already listed at %s", r.location, key, first))
		}
		seen[key] = r.location
		offsets = append(offsets, kadm.Offset{Topic: r.Topic, Partition: r.Partition, At: r.Offset, Metadata: r.Metadata})
	}
	if len(offsets) == 0 && len(rows) > 0 {
		return fail(fmt.Errorf("there are no offsets of group %s, only of %s", group, strings.Join(base.SortedKeys(groups), ", ")))
	}
	if len(offsets) == 0 {
		return fail(errors.New("there are no offsets"))
	}
	return offsets, nil
}

// parseOffsets parses JSON if the text begins with a bracket or brace, and delimited columns otherwise.
func parseOffsets(b []byte) ([]fileOffset, error) {
	if begin := bytes.TrimSpace(b); len(begin) > 0 && (begin[0] == '[' || begin[0] == '{') {
		return parseJSONOffsets(b)
	}
	return parseColumns(b)
}

// parseJSONOffsets parses a list of objects with topic, partition and offset. The list may be the whole document, the
// field "offsets", or the field "partitions" as in Kafka's tools.
func parseJSONOffsets(b []byte) ([]fileOffset, error) {
	var list []json.RawMessage
	var object struct {
		Offsets    []json.RawMessage `json:"offsets"`
		Partitions []json.RawMessage `json:"partitions"`
	}
	var err error
	if bytes.TrimSpace(b)[0] == '[' {
		err = json.Unmarshal(b, &list)
	} else {
		err = json.Unmarshal(b, &object)
		list = slices.Concat(object.Offsets, object.Partitions)
	}
	if err != nil {
		return nil, textfile.WithLocation(b, err)
	}
	var rows []fileOffset
	at := 0
	for _, entry := range list {
		at += bytes.Index(b[at:], entry)
		var o struct {
			fileOffset
			Topic     *string `json:"topic"`
			Partition *int32  `json:"partition"`
			Offset    *int64  `json:"offset"`
		}
		err := json.Unmarshal(entry, &o)
		if kind, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
			kind.Offset += int64(at)
		}
		switch {
		case err != nil:
			return nil, textfile.WithLocation(b, err)
		case o.Topic == nil || *o.Topic == "":
			return nil, fmt.Errorf("%s: topic is missing", textfile.Location(b, at))
		case o.Partition == nil || *o.Partition < 0:
			return nil, fmt.Errorf("%s: partition is missing", textfile.Location(b, at))
		case o.Offset == nil || *o.Offset < 0:
			return nil, fmt.Errorf("%s: offset is missing", textfile.Location(b, at))
		}
		rows = append(rows, fileOffset{o.Group, *o.Topic, *o.Partition, *o.Offset, o.Metadata, textfile.Location(b, at)})
		at += len(entry)
	}
	return rows, nil
}

// parseColumns parses lines of [GROUP] TOPIC PARTITION OFFSET, separated by commas, semicolons, tabs or spaces. An
// optional header line names the columns, in any order.
func parseColumns(b []byte) ([]fileOffset, error) {
	first := ""
	for line := range strings.Lines(string(b)) {
		if first = strings.TrimSpace(line); first != "" {
			break
		}
	}
	r := csv.NewReader(bytes.NewReader(b))
	r.FieldsPerRecord, r.TrimLeadingSpace, r.Comma = -1, true, ' '
	for _, separator := range "\t;," {
		if strings.ContainsRune(first, separator) {
			r.Comma = separator
		}
	}
	var rows []fileOffset
	var columns []string
	for {
		fields, err := r.Read()
		if errors.Is(err, io.EOF) {
			return rows, nil
		}
		if wrong, ok := errors.AsType[*csv.ParseError](err); ok {
			return nil, fmt.Errorf("line %d, column %d: %w", wrong.Line, wrong.Column, wrong.Err)
		}
		if err != nil {
			return nil, err
		}
		for i := range fields {
			fields[i] = strings.TrimSpace(fields[i])
		}
		if !slices.ContainsFunc(fields, func(f string) bool { return f != "" }) || strings.HasPrefix(fields[0], "sep=") {
			continue // Skip a spreadsheet's blank rows and its "sep=" line.
		}
		if columns == nil {
			names := make([]string, len(fields))
			for i, f := range fields {
				names[i] = strings.ToLower(f)
			}
			if slices.Contains(names, "topic") && slices.Contains(names, "partition") && slices.Contains(names, "offset") {
				columns = names
				continue
			}
			columns = []string{"topic", "partition", "offset"}
			if len(fields) > 3 && fields[3] != "" {
				columns = slices.Insert(columns, 0, "group")
			}
		}
		row, err := parseRow(r, columns, fields)
		if err != nil {
			return nil, err
		}
		rows = append(rows, row)
	}
}

func parseRow(r *csv.Reader, columns, fields []string) (fileOffset, error) {
	place := func(field int) string {
		line, column := r.FieldPos(field)
		return fmt.Sprintf("line %d, column %d", line, column)
	}
	row := fileOffset{location: place(0)}
	for i, name := range columns {
		if i >= len(fields) {
			if name != "topic" && name != "partition" && name != "offset" {
				continue
			}
			return row, fmt.Errorf("%s: %s is missing: a line is %s", row.location, name, strings.Join(columns, ","))
		}
		var err error
		switch name {
		case "group":
			row.Group = fields[i]
		case "topic":
			row.Topic = fields[i]
		case "partition":
			var n int64
			n, err = strconv.ParseInt(fields[i], 10, 32)
			row.Partition = int32(n)
		case "offset":
			row.Offset, err = strconv.ParseInt(fields[i], 10, 64)
		}
		if err != nil || row.Partition < 0 || row.Offset < 0 || (name == "topic" && row.Topic == "") {
			return row, fmt.Errorf("%s: %q is not a valid %s", place(i), fields[i], name)
		}
	}
	return row, nil
}
