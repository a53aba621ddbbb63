package cli

import (
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/config/parse"
)

// ageOption reads an option with the placeholder AGE, in seconds. It returns 0 only if the option is not specified.
func ageOption(c *cli.Context, name string) (seconds int64, _ error) {
	if !c.IsSet(name) {
		return 0, nil
	}
	age, err := parse.Age(c.String(name))
	if err != nil {
		return 0, usageError("--%s: %v", name, err)
	}
	return int64(age / time.Second), nil
}
