package protocol

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// flexibleLayout returns the layout of a flexible request that kmsg decodes. kmsg loops over the claimed number of
// tagged fields even after the data has ended, so five bytes can occupy a core for half a minute. The layout lets
// CheckRequest validate those counts first.
//
//	1 2 4 8 u   integer of that many bytes, UUID
//	s           compact string, possibly null; at most 32,767 bytes, the limit of Kafka's internal records
//	b           compact bytes
//	[...]       compact array of structures, each with tagged fields at its end
//	(.)         compact array of one of the above
//	{...}       structure with tagged fields at its end, possibly null
//
// The request's own tagged fields follow.
func flexibleLayout(key, version int16) (string, bool) {
	later := func(from int16, old, new string) string {
		if version >= from {
			return new
		}
		return old
	}
	switch key {
	case ListOffsets:
		return later(10, "41[s[448]]", "41[s[448]]4"), true
	case Metadata:
		return later(10, "[s]111", later(11, "[us]111", "[us]11")), true
	case OffsetCommit:
		return later(10, "s4ss[s[484s]]", "s4ss[u[484s]]"), true
	case OffsetFetch:
		return later(8, later(7, "s[s(4)]", "s[s(4)]1"), later(9, "[s[s(4)]]1", later(10, "[ss4[s(4)]]1", "[ss4[u(4)]]1"))), true
	case FindCoordinator:
		return later(4, "s1", "1(s)"), true
	case JoinGroup:
		return later(8, "s44sss[sb]", "s44sss[sb]s"), true
	case Heartbeat:
		return "s4ss", true
	case LeaveGroup:
		return later(5, "s[ss]", "s[sss]"), true
	case SyncGroup:
		return later(5, "s4ss[sb]", "s4ssss[sb]"), true
	case DescribeGroups:
		return "(s)1", true
	case ListGroups:
		return later(4, "", later(5, "(s)", "(s)(s)")), true
	case SaslAuthenticate:
		return "b", true
	case ApiVersions:
		return later(5, "ss", "sss4"), true
	case CreateTopics:
		return "[s42[4(4)][ss]]41", true
	case DeleteTopics:
		return later(6, "(s)4", "[su]4"), true
	case DescribeACLs:
		return "1s1ss11", true
	case CreateACLs, DeleteACLs:
		return "[1s1ss11]", true
	case DeleteRecords:
		return "[s[48]]4", true
	case InitProducerID:
		return later(3, "s4", "s482"), true
	case AddPartitionsToTxn:
		return later(4, "s82[s(4)]", "[s821[s(4)]]"), true
	case AddOffsetsToTxn:
		return "s82s", true
	case EndTxn:
		return "s821", true
	case TxnOffsetCommit:
		return later(6, "ss824ss[s[484s]]", "ss824ss[u[484s]]"), true
	case DescribeTransactions:
		return "(s)", true
	case ListTransactions:
		return later(1, "(s)(8)", later(2, "(s)(8)8", "(s)(8)8s")), true
	case OffsetForLeaderEpoch:
		return "4[s[444]]", true
	case WriteTxnMarkers:
		return later(2, "[821[s(4)]4]", "[821[s(4)]41]"), true
	case DescribeProducers:
		return "[s(4)]", true
	case ConsumerGroupHeartbeat:
		return later(1, "ss4ss4(s)s[u(4)]", "ss4ss4(s)ss[u(4)]"), true
	case ConsumerGroupDescribe, ShareGroupDescribe:
		return "(s)1", true
	case StreamsGroupHeartbeat:
		const topology = "{4[s(s)(s)[s42[ss]](s)[s42[ss]][(2)(2)(2)]]}"
		return "ss44ss4" + topology + "[s(4)][s(4)][s(4)]s{s2}[ss][s48][s48]1", true
	case StreamsGroupDescribe:
		return later(1, "(s)1", "(s)11"), true
	case ShareGroupHeartbeat:
		return "ss4s(s)", true
	case ShareFetch:
		return later(2, "ss444444[u[4[88(1)]]][u(4)]", "ss44444411[u[4[88(1)]]][u(4)]"), true
	case ShareAcknowledge:
		return later(2, "ss4[u[4[88(1)]]]", "ss41[u[4[88(1)]]]"), true
	case DescribeShareOffsets:
		return "[s[s(4)]]", true
	case AlterShareOffsets:
		return "s[s[48]]", true
	case DeleteShareOffsets:
		return "s[s]", true
	case DescribeConfigs:
		return "[1s(s)]11", true
	case AlterConfigs:
		return "[1s[ss]]1", true
	case AlterReplicaLogDirs:
		return "[s[s(4)]]", true
	case CreateDelegationToken:
		return later(3, "[ss]8", "ss[ss]8"), true
	case RenewDelegationToken, ExpireDelegationToken:
		return "b8", true
	case DescribeDelegationToken:
		return "[ss]", true
	case DescribeLogDirs:
		return "[s(4)]", true
	case CreatePartitions:
		return "[s4[(4)]]41", true
	case DeleteGroups:
		return "(s)", true
	case IncrementalAlterConfigs:
		return "[1s[s1s]]1", true
	case DescribeClientQuotas:
		return "[s1s]1", true
	case AlterClientQuotas:
		return "[[ss][s81]]1", true
	case DescribeUserSCRAM:
		return "[s]", true
	case AlterUserSCRAM:
		return "[s1][s14bb]", true
	case DescribeQuorum:
		return "[s[4]]", true
	case UnregisterBroker:
		return "4", true
	case UpdateFeatures:
		return later(1, "4[s21]", "4[s21]1"), true
	case ElectLeaders:
		return "1[s(4)]4", true
	case AlterReassignments:
		return later(1, "4[s[4(4)]]", "41[s[4(4)]]"), true
	case ListReassignments:
		return "4[s(4)]", true
	case DescribeCluster:
		return later(1, "1", later(2, "11", "111")), true
	case ListConfigResources:
		return later(1, "", "(1)"), true
	case DescribeTopicPartitions:
		return "[s]4{s4}", true
	}
	return "", false
}

// answerLayout is flexibleLayout for the responses that brokers send each other.
func answerLayout(key, version int16) (string, bool) {
	switch key {
	case AddPartitionsToTxn:
		if version < 4 {
			return "4[s[42]]", true
		}
		return "42[s[s[42]]]", true
	case WriteTxnMarkers:
		return "[8[s[42]]]", true
	case ElectLeaders:
		return "42[s[42s]]", true
	case OffsetCommit:
		if version < 10 {
			return "4[s[42]]", true
		}
		return "4[u[42]]", true
	case OffsetFetch:
		switch {
		case version < 8:
			return "4[s[484s2]]2", true
		case version < 10:
			return "4[s[s[484s2]]2]", true
		}
		return "4[s[u[484s2]]2]", true
	case ListGroups:
		switch version {
		case 3:
			return "42[ss]", true
		case 4:
			return "42[sss]", true
		}
		return "42[ssss]", true
	case DeleteGroups:
		if version < 3 {
			return "4[s2]", true
		}
		return "4[s2s]", true
	case DescribeCluster:
		switch version {
		case 0:
			return "42ss4[4s4s]4", true
		case 1:
			return "42s1s4[4s4s]4", true
		}
		return "42s1s4[4s4s1]4", true
	}
	return "", false
}

// CheckRequest rejects a request body whose counts exceed its size, or whose strings are too long. req must have its
// version set. The check covers everything that kmsg reads.
func CheckRequest(req kmsg.Request, body []byte) error {
	if !req.IsFlexible() {
		return nil
	}
	layout, ok := flexibleLayout(req.Key(), req.GetVersion())
	return checkTags(req.Key(), layout, ok, body)
}

// CheckAnswer is CheckRequest for a response from another broker.
func CheckAnswer(resp kmsg.Response, body []byte) error {
	if !resp.IsFlexible() {
		return nil
	}
	layout, ok := answerLayout(resp.Key(), resp.GetVersion())
	return checkTags(resp.Key(), layout, ok, body)
}

func checkTags(key int16, layout string, known bool, body []byte) error {
	if !known {
		return fmt.Errorf("%w: the layout of this %s is not known", ErrMalformed, kmsg.NameForKey(key))
	}
	w := tagWalker{b: body}
	w.fields(layout)
	w.tags()
	if w.done {
		return fmt.Errorf("%w: a %s that claims more than its %d bytes, or has too long a string", ErrMalformed, kmsg.NameForKey(key), len(body))
	}
	return nil
}

// tagWalker walks over a message body. At a premature end or an impossible count, it sets w.done and stops reading.
type tagWalker struct {
	b    []byte
	done bool
}

func (w *tagWalker) skip(n uint64) {
	if w.done || n > uint64(len(w.b)) {
		w.done = true
		return
	}
	w.b = w.b[n:]
}

func (w *tagWalker) uvarint() uint64 {
	if w.done {
		return 0
	}
	v, n := binary.Uvarint(w.b)
	if n <= 0 || n > 5 || v > 1<<32-1 { // kmsg's varints have 32 bits
		w.done = true
		return 0
	}
	w.b = w.b[n:]
	return v
}

func (w *tagWalker) tags() {
	n := w.uvarint()
	if w.done {
		return
	}
	if n > uint64(len(w.b))/2 { // each tagged field has at least a key and a size
		w.done = true
		return
	}
	for ; n > 0 && !w.done; n-- {
		w.uvarint()
		w.skip(w.uvarint())
	}
}

func (w *tagWalker) fields(layout string) {
	for i := 0; i < len(layout) && !w.done; i++ {
		switch c := layout[i]; c {
		case '1', '2', '4', '8':
			w.skip(uint64(c - '0'))
		case 'u':
			w.skip(16)
		case 's', 'b':
			n := w.uvarint()
			if c == 's' && n > math.MaxInt16+1 {
				w.done = true
			}
			if n > 1 {
				w.skip(n - 1)
			}
		case '{':
			end := closing(layout, i)
			null := len(w.b) > 0 && w.b[0] == 0xff
			w.skip(1)
			if !null {
				w.fields(layout[i+1 : end])
				w.tags()
			}
			i = end
		case '[', '(':
			end := closing(layout, i)
			n := w.uvarint()
			if n > uint64(len(w.b))+1 { // each element has at least one byte
				w.done = true
			}
			for ; n > 1 && !w.done; n-- {
				w.fields(layout[i+1 : end])
				if c == '[' {
					w.tags()
				}
			}
			i = end
		}
	}
}

// closing returns the position of the bracket that closes the bracket at position i.
func closing(layout string, i int) int {
	depth := 0
	for ; ; i++ {
		switch layout[i] {
		case '[', '(', '{':
			depth++
		case ']', ')', '}':
			depth--
			if depth == 0 {
				return i
			}
		}
	}
}
