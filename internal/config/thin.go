package config

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"virtlvm/internal/config/parse"
)

func setStep(c *Config, value any) error {
	size, err := parse.Size(fmt.Sprint(value))
	if err != nil || size.Bytes < 4<<20 || size.Bytes > 64<<30 {
		return errors.New(`must be a size from "4M" to "64G"`)
	}
	c.Thin.Step = size.Bytes
	return nil
}

// percent accepts 5 and "5%".
func percent(field func(*Config) *int64) func(*Config, any) error {
	return func(c *Config, value any) error {
		n, err := strconv.ParseInt(strings.TrimRight(fmt.Sprint(value), " %"), 10, 64)
		if err != nil || n < 0 || n > 100 {
			return errors.New("must be a whole number from 0 to 100")
		}
		*field(c) = n
		return nil
	}
}
