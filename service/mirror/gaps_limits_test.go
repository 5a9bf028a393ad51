package mirror

import (
	"errors"
	"strconv"
	"testing"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

func TestRoundsWaitForAnElectionButNotForADeadTopic(t *testing.T) {
	topic, cause := &meta.Topic{Name: "orders", Mirror: &meta.TopicMirror{Synced: 1}}, errors.New("no leader")
	first := newRound(config.ResolveMirror(nil), nil)
	if first.skipTopic(topic, "old", cause) == nil {
		t.Error("the first round continues without the topic")
	}
	later := newRound(first.config, first)
	later.began = first.began.Add(outageGrace)
	if err := later.skipTopic(topic, "old", cause); err != nil || len(later.leftOut) != 1 {
		t.Errorf("a later round lists %v: %v", later.leftOut, err)
	}
}

func TestEntriesBeyondTheLimitPreventPromotion(t *testing.T) {
	var notices []api.MirrorNotice
	for i := range 2 * maxNotices {
		notices = append(notices, api.MirrorNotice{Kind: api.NoticeTopic, Name: strconv.Itoa(i)})
	}
	m := &meta.Mirror{}
	m.Gaps.Entries = storedForm(rank(append(notices, api.MirrorNotice{Kind: api.NoticeGroup, Name: "app"}), m))
	m.Settings = map[string]string{config.MirrorAccepted: "topic:.*"}
	if err := new(view).checkNothingLacks(meta.NewImage(), m, api.MirrorNotice.Blocks); err == nil || len(m.Gaps.Entries) != maxNotices+2 {
		t.Errorf("%d entries: %v", len(m.Gaps.Entries), err)
	}
}
