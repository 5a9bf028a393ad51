package clientconf

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/aws"

	"github.com/balsa-broker/balsa/internal/awskeys"
)

// iamOption applies an option of Amazon's IAMLoginModule.
func (c *Config) iamOption(name, value string) error {
	switch name {
	case "awsProfileName":
		c.awsProfile = value
	case "awsRoleArn":
		return errors.New("awsRoleArn is not supported; give the role to the machine, task or pod, or keep its key in " +
			"the profile that awsProfileName selects")
	}
	return nil
}

// awsKeys chooses the first source that is present, like Amazon's own client: a named profile, the environment, the
// default credentials file, and the IAM role.
func (c *Config) awsKeys() *awskeys.Keys {
	home, _ := os.UserHomeDir()
	named := os.Getenv("AWS_SHARED_CREDENTIALS_FILE")
	file := cmp.Or(named, filepath.Join(cmp.Or(home, "/"), ".aws", "credentials"))
	switch _, err := os.Stat(file); {
	case c.awsProfile == "" && os.Getenv("AWS_ACCESS_KEY_ID") != "":
		return awskeys.FromEnvironment()
	case c.awsProfile != "" || named != "" || err == nil:
		return awskeys.FromFile(file, c.awsProfile)
	}
	return awskeys.FromRole()
}

func (c *Config) iamMechanism() sasl.Mechanism {
	keys := c.awsKeys()
	return aws.ManagedStreamingIAM(func(context.Context) (aws.Auth, error) {
		v, err := keys.Cache.GetWithContext(nil)
		if err != nil {
			return aws.Auth{}, fmt.Errorf("AWS_MSK_IAM: %s", err.Error()) // it must not look like a broker's failure
		}
		return aws.Auth{AccessKey: v.AccessKeyID, SecretKey: v.SecretAccessKey, SessionToken: v.SessionToken}, nil
	})
}
