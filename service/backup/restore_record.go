package backup

import (
	"encoding/json"
	"slices"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// restoreRecord is what a restore must remember beyond meta.Restore. It is stored as JSON in a runtime parameter with
// the restore's ID as its name. A restore that an older broker has started has the zero value.
type restoreRecord struct {
	Hold bool `json:"hold,omitempty"`
	// ReplacesPasswords means that existing users get the credentials of the backup.
	ReplacesPasswords bool `json:"replaces_passwords,omitempty"`
	// WholeTeam means that a restored virtual host was vacant, and gets its users, permissions and policies too.
	WholeTeam bool `json:"whole_team,omitempty"`
	// Selection has the flags that restore the same copy again. It is empty if the name is the original one.
	Selection string `json:"selection,omitempty"`
	// Unchecked means that the plan had no time to list the objects. The restore lists them before it ends.
	Unchecked bool `json:"unchecked,omitempty"`
	// FindingHoles means that the downloads wait for the list of holes. Holes is then set to its length.
	FindingHoles bool `json:"finding_holes,omitempty"`
	Holes        int  `json:"holes,omitempty"`

	LostCount int                 `json:"lost_count,omitempty"`
	Lost      []api.BackupProblem `json:"lost,omitempty"`
}

func restoreKey(name string) meta.ParameterKey {
	return meta.ParameterKey{Component: meta.RestoreParameter, Name: name}
}

func recordOf(img *meta.Image, restore string) (r restoreRecord) {
	_ = json.Unmarshal([]byte(img.Parameters.Get(restoreKey(restore))), &r) // fails if there is none
	return r
}

// jsonParameter returns the parameter with a value of one of this package's types.
func jsonParameter(key meta.ParameterKey, value any) meta.Parameter {
	encoded, _ := json.Marshal(value) // they consist of strings and numbers
	return meta.Parameter{ParameterKey: key, Value: string(encoded)}
}

// with returns the record's parameter after adding losses, of which it describes as many as fit.
func (r restoreRecord) with(restore string, lost ...api.BackupProblem) meta.Parameter {
	r.LostCount += len(lost)
	r.Lost = slices.Concat(r.Lost, lost[:min(len(lost), maxListed-len(r.Lost))])
	for {
		if p := jsonParameter(restoreKey(restore), r); len(p.Value) <= meta.MaxArguments {
			return p
		}
		r.Lost = r.Lost[:len(r.Lost)/2]
	}
}

// logLosses names all losses, because the record describes only the first few.
func (rs *restorer) logLosses(lost []api.BackupProblem) {
	for _, l := range lost {
		rs.env.log.Warn("A restore continues without a part of its backup",
			"topic", l.Topic, "partition", l.Partition, "err", l.Problem)
	}
}
