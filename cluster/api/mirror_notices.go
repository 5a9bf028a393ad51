package api

// MirrorNotice is an entry in the list of what a mirror lacks.
type MirrorNotice struct {
	Kind     string `json:"kind"`
	Name     string `json:"name"` // NoticeAll if it concerns everything of its kind
	Reason   string `json:"reason"`
	Severity string `json:"severity,omitempty"` // empty if the controller is older than this field
}

// NoticeAll is the name of a notice that cannot name what is missing.
const NoticeAll = "*"

// The kinds of notices. They are stored, and later versions may add others.
const (
	NoticeTopic        = "topic"         // a topic cannot be created or read
	NoticeNewTopic     = "new-topic"     // a topic has appeared in the source since the promotion
	NoticeHiddenTopic  = "hidden-topic"  // the source would not show selected topics with this name or prefix
	NoticeRecords      = "records"       // a topic has stopped, has skipped records, or keeps deleted ones
	NoticeOlderRecords = "older-records" // the log of a copy starts later than the source's
	NoticeMessages     = "messages"      // a queue of the source is not empty
	NoticeLateMessages = "late-messages" // a queue of the source has received messages since a planned reversal
	NoticeGroup        = "group"         // a group's offsets cannot be read or committed
	NoticeOffsets      = "offsets"       // a group's offsets wait for a topic, or cannot be set back
	NoticeMovedGroup   = "moved-group"   // a group has committed in both clusters
	NoticeDeletedGroup = "deleted-group" // only this cluster still has a group's copied offsets
	NoticeShareGroup   = "share-group"   // the offsets or the settings of a share group are not copied
	NoticeCoordinators = "coordinators"  // the source does not show whether it lists all groups
	NoticeSecret       = "secret"        // a user's secret for RocketMQ clients
	NoticeSchemas      = "schemas"       // the mirror does not select the topic of the source's schema registry
	NoticeSetting      = "setting"
	NoticeACL          = "acl"
	NoticeACLConflict  = "acl-conflict"  // a changed ACL covers both a copy and a promoted topic
	NoticeWideACL      = "wide-acl"      // an ACL applies to more than the mirror's topics
	NoticeSecurity     = "security"      // this cluster lets more clients read the copies than the source does
	NoticeRevoked      = "revoked"       // this cluster has a user, a secret or an ACL that the source lacks
	NoticeQueue        = "queue"         // a queue has other arguments in the source
	NoticeDeletedQueue = "deleted-queue" // only this cluster still has a copied queue
)

// The severities of notices.
const (
	// SeverityMissing means that the copy is incomplete. Checks fail, and a promotion needs force.
	SeverityMissing = "missing"
	// SeverityBlocking means that the mirror works, but a promotion would leave something behind, and needs force.
	SeverityBlocking = "blocking"
	// SeverityNote means that the entry is only reported.
	SeverityNote = "note"
	// SeverityAccepted means that the operator has accepted or excluded the entry.
	SeverityAccepted = "accepted"
)

// ID returns the text by which the setting mirror.accepted selects the notice.
func (n MirrorNotice) ID() string {
	if n.Name == NoticeAll {
		return n.Kind
	}
	return n.Kind + ":" + n.Name
}

// IsTopic reports whether the notice is about a whole topic.
func (n MirrorNotice) IsTopic() bool { return n.Kind == NoticeTopic || n.Kind == NoticeNewTopic }

// IsGroup reports whether the notice is about the offsets of a group that cannot move safely.
func (n MirrorNotice) IsGroup() bool {
	return n.Kind == NoticeGroup || n.Kind == NoticeMovedGroup || n.Kind == NoticeShareGroup
}

// IsMissing reports whether the notice makes the copy incomplete.
func (n MirrorNotice) IsMissing() bool {
	return n.Severity == SeverityMissing || (n.Severity == "" && n.IsTopic())
}

// Blocks reports whether the notice prevents a promotion without force.
func (n MirrorNotice) Blocks() bool { return n.IsMissing() || n.Severity == SeverityBlocking }
