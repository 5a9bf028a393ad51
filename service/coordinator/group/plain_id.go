package group

import "github.com/balsa-broker/balsa/cluster/meta"

// PlainID returns a group's ID as its client has sent it, without the qualifier of a team. An empty ID is valid only
// for offsets, and each team has its own group of that ID.
func PlainID(stored string) string {
	_, id := meta.SplitQualified(stored)
	return id
}
