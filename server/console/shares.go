package console

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// Shares is one page of the topics that virtual hosts offer to each other.
type Shares struct {
	Partial
	Paging
	VHost  string      `json:"vhost"` // one side of each share, unless it is the default virtual host
	VHosts []string    `json:"vhosts"`
	Shares []api.Share `json:"shares"`
}

func sharesView() *view {
	return &view{
		name: "shares", section: "topics", title: "Shares", reader: reads(readShares),
		about:  "The topics and streams that a virtual host offers or is offered. For /, those of all virtual hosts.",
		params: []field{vhostParam, filterParam, pageParam},
	}
}

func readShares(v *visit) (*Shares, error) {
	all, err := v.adm.API().Shares(v.ctx)
	if err != nil {
		return nil, err
	}

	out := &Shares{VHost: vhostOf(v.query)}
	out.VHosts = v.vhosts(&out.Partial)
	all = slices.DeleteFunc(all, func(s api.Share) bool {
		isOwn := out.VHost == meta.DefaultVHost || s.Owner == out.VHost || s.Taker == out.VHost
		return !isOwn || (!v.matchesFilter(s.Topic) && !v.matchesFilter(s.As))
	})
	out.Shares, out.Paging, err = pageOf(v, all, rowsPerPage)
	return out, err
}

// HasVHosts reports whether the cluster has a virtual host besides the default one. Otherwise nothing can be shared.
func (p *page) HasVHosts() bool { return len(p.v.c.o.Node().Image().VHosts) > 0 }

func shareActions() []*action {
	owner := field{name: "owner", label: "Virtual host that owns it", required: true, kind: fixed}
	taker := field{name: "taker", label: "Virtual host that reads it", required: true, kind: fixed}
	return []*action{
		{
			name: "offer-share", section: "topics", list: "shares", title: "Offer a topic", verb: "Offer",
			prepare: offerShare,
			fields: []field{
				vhostParam,
				{name: "topic", label: "Topic or stream", required: true, isName: true},
				{
					name: taker.name, label: taker.label, required: true, isName: true,
					help: "One of its administrators must then take the offer.",
				},
			},
		},
		{
			name: "take-share", section: "topics", list: "shares", title: "Take an offer", verb: "Take",
			prepare: takeShare,
			fields: []field{
				vhostParam, owner, topicParam,
				{name: "as", label: "Name in this virtual host", isName: true, help: "Empty: the owner's name."},
			},
		},
		{
			name: "end-share", section: "topics", list: "shares", title: "End a share", verb: "End the share",
			danger: true, prepare: endShare, fields: []field{vhostParam, owner, topicParam, taker},
		},
	}
}

// changeShare completes a change after the broker's dry run. The sentence done is its outcome.
func (v *visit) changeShare(c *Change, s api.Share, step api.ShareChange, done string) (*Change, error) {
	c.do = func() (string, error) { return done, v.adm.API().ChangeShare(v.ctx, s, step, false) }
	return c, v.adm.API().ChangeShare(v.ctx, s, step, true)
}

// sharedTopicText names the topic of a share in a sentence.
func sharedTopicText(s api.Share) string {
	return fmt.Sprintf("the topic %s of the virtual host %s", humanize.Name(s.Topic), humanize.Name(s.Owner))
}

func offerShare(v *visit, in url.Values) (*Change, error) {
	s := api.Share{Owner: vhostOf(in), Topic: in.Get("topic"), Taker: in.Get("taker")}
	if s.Owner == meta.DefaultVHost { // The operator's pages show stored names.
		s.Owner, s.Topic = meta.SplitQualified(s.Topic)
	}

	c := &Change{
		Says: fmt.Sprintf("Offer %s to the virtual host %s. Its members can then read all records and their schemas, "+
			"but cannot write or change anything.", sharedTopicText(s), humanize.Name(s.Taker)),
		Command: v.command("topic share", []string{s.Topic}, append(vhostFlags(s.Owner), "--with-vhost", s.Taker)...),
		back:    link("shares", "vhost", in.Get("vhost")),
	}
	return v.changeShare(c, s, api.OfferShare, "The topic was offered to "+humanize.Name(s.Taker)+".")
}

func takeShare(v *visit, in url.Values) (*Change, error) {
	s := api.Share{Owner: in.Get("owner"), Topic: in.Get("topic"), Taker: vhostOf(in)}
	s.As = cmp.Or(in.Get("as"), s.Topic)

	flags := append(vhostFlags(s.Taker), "--from-vhost", s.Owner, "--as", s.As)
	c := &Change{
		Says: fmt.Sprintf("Take %s under the name %s%s. The ACLs for that name decide who may read it.",
			sharedTopicText(s), humanize.Name(s.As), inVHost(s.Taker)),
		Command: v.command("topic take", []string{s.Topic}, flags...), back: link("shares", "vhost", s.Taker),
	}
	return v.changeShare(c, s, api.TakeShare, "The topic can now be read as "+humanize.Name(s.As)+".")
}

func endShare(v *visit, in url.Values) (*Change, error) {
	s := api.Share{Owner: in.Get("owner"), Topic: in.Get("topic"), Taker: in.Get("taker")}
	flags := append(vhostFlags(s.Owner), "--with-vhost", s.Taker)
	if vhostOf(in) == s.Taker {
		flags = append(vhostFlags(s.Taker), "--from-vhost", s.Owner)
	}

	// An offer that was taken after the preview has consumers, so the sentence must change.
	effect := "The offer has not been taken."
	for _, offered := range operations.SharesOfStream(v.ctx, v.adm.API(), s.Owner, s.Topic) {
		if offered.Taker == s.Taker && offered.As != "" {
			effect = fmt.Sprintf("Its consumers of %s stop. No record is deleted.", humanize.Name(offered.As))
		}
	}

	c := &Change{
		Says: fmt.Sprintf("End the share of %s with the virtual host %s. %s",
			sharedTopicText(s), humanize.Name(s.Taker), effect),
		Command: v.command("topic unshare", []string{s.Topic}, flags...),
		back:    link("shares", "vhost", in.Get("vhost")),
	}
	return v.changeShare(c, s, api.EndShare, "The share has ended.")
}

// endsShares warns of the shares that end with a deletion, and binds the confirmation to them.
func (c *Change) endsShares(shares []api.Share) {
	const namesShown = 10
	var texts []string
	for _, s := range shares {
		texts = append(texts, operations.ShareText(s))
	}
	if len(texts) > 0 {
		c.warn(fmt.Sprintf("This ends %s: %s.", pluralText(len(texts), "share"), humanize.List(texts, namesShown)))
		c.scope.Depends(texts)
	}
}
