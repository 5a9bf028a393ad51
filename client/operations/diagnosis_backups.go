package operations

import (
	"fmt"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cluster/api"
)

// storeLocations warns of brokers with different stores. A copied store has the marker too, so no request fails.
func (d *diagnosis) storeLocations(store *api.RemoteStatus) {
	users := map[string][]int32{}
	for _, b := range store.Brokers {
		if b.Location != "" {
			users[b.Location] = append(users[b.Location], b.Broker)
		}
	}
	if len(users) < 2 {
		return
	}
	var parts []string
	for _, location := range sortedKeys(users) {
		parts = append(parts, location+" on "+BrokersText(users[location]))
	}
	d.warnRemote(fmt.Sprintf("The brokers have different values of balsa.remote.url: %s. Unless these name the same "+
		"store, backups are partial and tiered records are spread over several stores.", strings.Join(parts, "; ")),
		d.command("remote check"))
}

// copiedCluster warns of two histories under one cluster ID.
func (d *diagnosis) copiedCluster(store *api.RemoteStatus) {
	if slices.ContainsFunc(store.Brokers, func(b api.RemoteBroker) bool { return b.Copied }) {
		d.warnRemote("Another cluster with the same ID has used the object store, because disks were copied or rolled "+
			"back. No objects are deleted, and a restore may choose a backup of the other cluster.",
			"stop the copy for good, or give it another balsa.remote.url",
			"then, only on the cluster that keeps the store: "+d.command("remote init"),
			d.command("backup create --wait"))
	}
}

// damagedBackups warns of damage until it is repaired, or the backups have expired.
func (d *diagnosis) damagedBackups(s *api.BackupStatus) {
	if b := s.Last; b != nil && b.Error != "" {
		d.warnRemote("The last backup cannot be read: "+b.Error+".", d.command("backup create --wait"))
	}
	if len(s.Damaged) == 0 {
		return
	}
	current := func(b api.BackupDamage) bool {
		return s.LastComplete == nil || b.Cluster != s.LastComplete.Cluster || b.Backup > s.LastComplete.ID
	}
	repair := "put the objects back into the store, and run " + d.command("backup verify "+s.Damaged[0].Backup)
	if slices.ContainsFunc(s.Damaged, current) {
		d.warnRemote(BackupDamageText(s), repair, d.command("backup create --wait"))
	} else {
		d.warnRemote(BackupDamageText(s)+" A newer backup is complete.",
			repair, "or wait until the damaged backups expire")
	}
}
