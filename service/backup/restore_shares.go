package backup

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// This file brings back the shares of a restored virtual host. It never opens another team's topic: that team may have
// withdrawn its offer since the backup.

// sharePlan says what becomes of the shares in a backup.
type sharePlan struct {
	commands          []meta.Command
	restored, omitted []string
}

// shares plans the shares of the virtual host for an image that has the topics of a restore.
func (im *teamImport) shares(img *meta.Image, restore string) (plan sharePlan) {
	add := func(share string, changes []meta.Parameter, err error) {
		switch {
		case !im.wholeTeam:
			err = errors.New("it may have been ended")
		case im.manifest.Cluster != img.ClusterID:
			err = errors.New("the backup is of another cluster")
		}
		if err != nil {
			plan.omitted = append(plan.omitted, fmt.Sprintf("%s (%v)", share, err))
			return
		}
		plan.restored = append(plan.restored, share)
		plan.commands = append(plan.commands, meta.SetParameters{Changes: changes})
	}

	// Offer its topics again, under the names that their takers had chosen.
	for _, old := range im.backup.Shares() {
		s := meta.Share{Topic: img.TopicByID(restoredID(restore, old.Topic.ID)), Taker: old.Taker, Name: old.Name}
		if s.Topic == nil {
			continue
		}
		what := s.Topic.Name + " with " + s.Taker
		err := img.CheckOffer(s)
		add(what, s.Offer(), err)
		if err == nil && s.Name != "" && im.wholeTeam && im.manifest.Cluster == img.ClusterID {
			add(meta.Qualify(s.Taker, s.Name), s.Take(), img.CheckTaking(s))
		}
	}

	// Take the topics that are still offered to it.
	taken := im.backup.TakenBy(im.vhost)
	for _, name := range slices.Sorted(maps.Keys(taken)) {
		s := meta.Share{Topic: img.TopicByID(taken[name]), Taker: im.vhost, Name: name}
		what := meta.Qualify(s.Taker, name)
		if s.Topic == nil {
			add(what, nil, errors.New("its topic was deleted"))
		} else if now, offered := img.ShareOf(s.Topic, s.Taker); !offered {
			add(what, nil, fmt.Errorf("its owner must offer %s again", s.Topic.Name))
		} else if now.Name != name {
			add(what, s.Take(), img.CheckTaking(s))
		}
	}
	return plan
}
