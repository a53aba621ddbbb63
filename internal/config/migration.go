package config

import (
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"time"
)

// MaxDowntime limits Migration.MaxDowntime.
const MaxDowntime = 10 * time.Minute

func setNetwork(c *Config, value any) error {
	network, err := netip.ParsePrefix(keyword(value))
	if err != nil && value != "" {
		return errors.New(`must be a subnet such as "192.0.2.0/24", or empty`)
	}
	c.Migration.Network = network.Masked()
	return nil
}

func setConnections(c *Config, value any) error {
	n, err := strconv.Atoi(fmt.Sprint(value))
	if err != nil || n < 1 || n > 64 {
		return errors.New("must be a whole number from 1 to 64")
	}
	c.Migration.Connections = n
	return nil
}

func setTLS(c *Config, value any) (err error) {
	if c.Migration.TLS, err = strconv.ParseBool(fmt.Sprint(value)); err != nil {
		return errors.New("must be true or false")
	}
	return nil
}
