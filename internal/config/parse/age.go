package parse

import (
	"fmt"
	"regexp"
	"time"
)

// doubtfulUnit matches a number without a unit, and the unit m.
var doubtfulUnit = regexp.MustCompile(`^[^A-Za-z]*$|(^|[^A-Za-z])m($|[^A-Za-z])`)

// Age is Duration for the time after which something is deleted. It refuses what may have been meant as a longer time: Duration
// reads 7 as seconds, and 6m as minutes.
func Age(text string) (time.Duration, error) {
	age, err := Duration(text)
	if err != nil || doubtfulUnit.MatchString(text) {
		return 0, fmt.Errorf("invalid age %q; specify a number with the unit s, min, h, d or w, such as 7d", text)
	}
	if age < time.Second {
		return 0, fmt.Errorf("invalid age %q; specify at least 1s", text)
	}
	return age.Truncate(time.Second), nil
}
