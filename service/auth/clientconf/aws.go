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

	"github.com/balsa-broker/balsa/config"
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

// awsCredentials parses balsa.aws.credentials, which has the values of a broker's balsa.remote.credentials.
func awsCredentials(c *Config, _, v string) error {
	if v != "" && v != config.CredentialsFromEnvironment && v != config.CredentialsFromRole && !filepath.IsAbs(v) {
		return errors.New("must be env, role, or the absolute path of an AWS credentials file") // v may be a key
	}
	c.awsSource = v
	return nil
}

// awsKeys returns the selected source or profile. Without one, it chooses the first source that has a key, like
// Amazon's own client: the environment, the credentials file, and the IAM role. skipped says why the file has none.
func (c *Config) awsKeys() (keys *awskeys.Keys, skipped error) {
	home, _ := os.UserHomeDir()
	file := cmp.Or(os.Getenv("AWS_SHARED_CREDENTIALS_FILE"), filepath.Join(cmp.Or(home, "/"), ".aws", "credentials"))
	selected := c.awsSource != "" || c.awsProfile != ""
	switch {
	case c.awsSource == config.CredentialsFromRole:
		return awskeys.FromRole(), nil
	case c.awsSource == config.CredentialsFromEnvironment, !selected && os.Getenv("AWS_ACCESS_KEY_ID") != "":
		return awskeys.FromEnvironment(), nil
	}
	keys = awskeys.FromFile(cmp.Or(c.awsSource, file), c.awsProfile)
	if _, err := keys.Retrieve(); err != nil && !selected {
		return awskeys.FromRole(), err
	}
	return keys, nil
}

func (c *Config) iamMechanism() sasl.Mechanism {
	keys, skipped := c.awsKeys()
	return aws.ManagedStreamingIAM(func(context.Context) (aws.Auth, error) {
		v, err := keys.Cache.GetWithContext(nil)
		if err != nil && skipped != nil {
			err = fmt.Errorf("%w; the IAM role: %w", skipped, err)
		}
		if err != nil {
			return aws.Auth{}, fmt.Errorf("AWS_MSK_IAM: %s", err.Error()) // it must not look like a broker's failure
		}
		return aws.Auth{AccessKey: v.AccessKeyID, SecretKey: v.SecretAccessKey, SessionToken: v.SessionToken}, nil
	})
}
