package meta

// A team's client quotas are stored with a qualified user name, so that they apply only to its members:
//
//	the team sees       stored user
//	the user alice      @shop@alice
//	the default user    @shop@*
//	no user             @shop@, for the quota of a client ID

// TeamDefaultUser stands for the default user in the stored quotas of a team.
const TeamDefaultUser = "*"

// Qualified returns the stored form of an entity that a client of a virtual host has named.
func (e QuotaEntity) Qualified(vhost string) QuotaEntity {
	if vhost == DefaultVHost {
		return e
	}
	name := e.User.Name
	if e.User.Kind == DefaultName {
		name = TeamDefaultUser
	}
	e.User = QuotaName{Kind: Named, Name: Qualify(vhost, name)}
	return e
}

// VHost returns the virtual host whose administrators may see and change the entity's quotas.
func (e QuotaEntity) VHost() string { return QualifierOf(e.User.Name) }

// Local is the inverse of Qualified.
func (e QuotaEntity) Local() QuotaEntity {
	switch vhost, name := SplitQualified(e.User.Name); {
	case vhost == DefaultVHost:
	case name == "":
		e.User = QuotaName{}
	case name == TeamDefaultUser:
		e.User = QuotaName{Kind: DefaultName}
	default:
		e.User.Name = name
	}
	return e
}
