package parse

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"virtlvm/internal/api"
)

var (
	requestsPattern = regexp.MustCompile(`(?i)^(\d+) ?iops$`)
	// Size would read 1Gb as bytes, which is eight times what its author means.
	bitsPattern = regexp.MustCompile(`[KMGT]i?b$|(?i:bits?|bps)$`)
)

// DiskLimit reads a limit such as 2000iops, 200M, both with a comma between them, or none.
func DiskLimit(text string) (api.DiskLimit, error) {
	var limit api.DiskLimit
	if isNone(text) {
		return limit, nil
	}
	for part := range strings.SplitSeq(text, ",") {
		if err := addToLimit(&limit, strings.TrimSpace(part)); err != nil {
			return api.DiskLimit{}, fmt.Errorf("invalid disk limit %q: %w; specify a limit such as 2000iops, 200M or 2000iops,200M, or none",
				text, err)
		}
	}
	return limit, limit.Check()
}

func addToLimit(limit *api.DiskLimit, part string) (err error) {
	requests := requestsPattern.FindStringSubmatch(part)
	if requests == nil && limit.Bytes == 0 {
		limit.Bytes, err = bytesPerSecond(part)
		return err
	}
	if requests == nil || limit.IOPS != 0 {
		return errors.New("it has too many parts")
	}
	limit.IOPS, _ = strconv.ParseInt(requests[1], 10, 64) //nolint:errcheck // an overflow gives the highest value, which Check refuses
	if limit.IOPS == 0 {
		return errors.New("it allows no request")
	}
	return nil
}

// NetworkLimit reads bytes per second, such as 100M, and rounds them down to libvirt's unit. It returns 0 for none.
func NetworkLimit(text string) (int64, error) {
	if isNone(text) {
		return 0, nil
	}
	bytes, err := bytesPerSecond(text)
	if err != nil {
		return 0, fmt.Errorf("%w; specify bytes per second, such as limit=100M, or limit=none", err)
	}
	if bytes < api.MinRate || bytes > api.MaxNetworkLimit {
		return 0, fmt.Errorf("the limit is out of range; specify from %s to %s per second",
			api.FormatLimit(api.MinRate), api.FormatLimit(api.MaxNetworkLimit))
	}
	return bytes - bytes%api.MinRate, nil
}

func isNone(text string) bool { return strings.EqualFold(strings.TrimSpace(text), api.NoLimit) }

func bytesPerSecond(text string) (int64, error) {
	size := strings.TrimSuffix(strings.TrimSpace(text), "/s")
	if bitsPattern.MatchString(size) {
		return 0, fmt.Errorf("%q is in bits, not bytes", text)
	}
	amount, err := Size(size)
	if err != nil || amount.Sign != 0 || amount.Unitless {
		return 0, fmt.Errorf("%q is not a positive size with a unit", text)
	}
	return amount.Bytes, nil
}
