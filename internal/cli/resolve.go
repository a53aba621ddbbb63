package cli

import (
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/config/parse"
)

// resolve converts a value to the canonical form of its placeholder. The result for DURATION can be read with
// Context.Duration, and that for RATE with Context.Int64.
func resolve(c *cli.Context, placeholder, text string) (string, error) {
	switch placeholder {
	case "VOLUME":
		return resolveVolume(c, text)
	case "DISK":
		return resolveDisk(c, text)
	case "GUEST":
		return resolveGuest(c, text)
	case "HOST":
		return resolveHost(c, text)
	case "VG":
		if text == "" { // all volume groups
			return "", nil
		}
		return canonical(parse.VG(text))
	case "DURATION":
		return canonical(parse.Duration(text))
	case "RATE":
		return canonical(parse.Rate(text))
	case "FORMAT", "ACTION", "RESULT", "OPERATION":
		return strings.ToLower(text), nil
	}
	return text, nil
}

func canonical[T any](value T, err error) (string, error) {
	if err != nil {
		return "", usageError("%v", err)
	}
	return fmt.Sprint(value), nil
}

// resolveFlag replaces the value of an option with its canonical form. An empty name counts as not specified.
func resolveFlag(c *cli.Context, name, placeholder string) error {
	if !c.IsSet(name) || c.String(name) == "" && placeholder != "DURATION" && placeholder != "RATE" {
		return nil
	}
	value, err := resolve(c, placeholder, c.String(name))
	if err != nil {
		return fmt.Errorf("--%s: %w", name, err)
	}
	return c.Set(name, value)
}
