package parse

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// BackupRequirement is what the backups of a guest must meet. Each duration is the greatest age, or 0 if any will do.
type BackupRequirement struct {
	Age, Verified, Booted time.Duration
	// One off-site copy must meet all of these.
	Offsite, OffsiteVerified, OffsiteBooted time.Duration
	Encrypted                               bool
}

// Requirement parses a list such as "age=26h,verified=7d,encrypted".
func Requirement(text string) (BackupRequirement, error) {
	var r BackupRequirement
	for term := range strings.SplitSeq(text, ",") {
		if err := r.add(strings.TrimSpace(term)); err != nil {
			return BackupRequirement{}, fmt.Errorf("invalid requirement %q: %w", term, err)
		}
	}
	return r, nil
}

func (r *BackupRequirement) add(term string) error {
	if term == "encrypted" {
		r.Encrypted = true
		return nil
	}
	name, value, hasValue := strings.Cut(term, "=")
	limit := map[string]*time.Duration{
		"age": &r.Age, "verified": &r.Verified, "booted": &r.Booted,
		"offsite": &r.Offsite, "offsite-verified": &r.OffsiteVerified, "offsite-booted": &r.OffsiteBooted,
	}[name]
	if limit == nil || !hasValue {
		return errors.New("specify encrypted, or one of age, verified, booted, offsite, offsite-verified and offsite-booted " +
			"with a duration, such as age=26h")
	}
	if *limit != 0 {
		return errors.New("specify " + name + " only once")
	}

	age, err := Duration(value)
	if err != nil {
		return err
	}
	if age <= 0 {
		return errors.New("specify a duration greater than zero")
	}
	*limit = age
	return nil
}
