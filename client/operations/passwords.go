package operations

import (
	"context"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// SetPassword sets the password for the given mechanisms. It creates the user if necessary.
func SetPassword(ctx context.Context, adm Client, name, password string, mechanisms []int8) error {
	return RotatePassword(ctx, adm, name, password, mechanisms, 0)
}

// RotatePassword is SetPassword, but the old password stays valid for the period keepOld, which may be 0.
func RotatePassword(
	ctx context.Context, adm Client, name, password string, mechanisms []int8, keepOld time.Duration,
) error {
	if password == "" {
		return Invalid("the password is empty")
	}

	// The user keeps its salts. SCRAM can then accept two passwords, and setting the same password ends no session.
	describe := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
	describe.Users = []kmsg.DescribeUserSCRAMCredentialsRequestUser{{Name: name}}
	described, err := describe.RequestWith(ctx, adm.Kafka)
	if err != nil {
		return BrokerError("users", err, "")
	}
	request := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	for _, m := range mechanisms {
		u, err := saltPassword(described, m, password)
		if err != nil {
			return err
		}
		u.Name = name
		request.Upsertions = append(request.Upsertions, u)
	}

	// An older broker would ignore the tag, and lock out the clients that have the old password.
	if keepOld > 0 {
		if api.TagValue(&described.UnknownTags, api.KeepOldTag) == nil {
			return Invalid("two valid passwords need balsa.version %d; see balsa feature list", meta.ClosedLevel)
		}
		request.UnknownTags.Set(api.KeepOldTag, strconv.AppendInt(nil, max(keepOld.Milliseconds(), 1), 10))
	}

	response, err := request.RequestWith(ctx, adm.Kafka)
	if err != nil {
		return BrokerError("users", err, "")
	}
	for _, result := range response.Results {
		if err := kerr.ErrorForCode(result.ErrorCode); err != nil {
			return BrokerError("user "+result.User, err, TextOf(result.ErrorMessage))
		}
	}
	return nil
}

// saltPassword derives SCRAM's salted password, with the described salt if there is one.
func saltPassword(
	described *kmsg.DescribeUserSCRAMCredentialsResponse, mechanism int8, password string,
) (u kmsg.AlterUserSCRAMCredentialsRequestUpsertion, err error) {
	u.Mechanism = mechanism
	u.Iterations = meta.MinIterations
	u.Salt = []byte(rand.Text())
	for _, result := range described.Results {
		for _, info := range result.CredentialInfos {
			salt := api.TagValue(&info.UnknownTags, api.SaltTag)
			if info.Mechanism == mechanism && len(salt) > 0 {
				u.Salt = salt
				u.Iterations = min(max(info.Iterations, meta.MinIterations), meta.MaxIterations)
			}
		}
	}

	newHash := sha256.New
	if mechanism == meta.ScramSHA512 {
		newHash = sha512.New
	}
	u.SaltedPassword, err = pbkdf2.Key(newHash, password, u.Salt, int(u.Iterations), newHash().Size())
	return u, err
}
