package parse

import (
	"fmt"
	"math/big"
	"regexp"
	"strings"

	"virtlvm/internal/api"
)

// ratioPattern has the groups number and unit.
var ratioPattern = regexp.MustCompile(`^(\d{1,9}(?:[.,]\d{1,9})?) ?(%|x|×|: ?1)?$`)

// Ratio reads a factor such as 1.5, 1,5, 150%, 1.5x or 1.5:1.
func Ratio(text string) (float64, error) {
	match := ratioPattern.FindStringSubmatch(strings.ToLower(api.OneLine(text)))
	if match == nil {
		return 0, fmt.Errorf("invalid ratio %q; specify a number such as 1.5, or a percentage such as 150%%", text)
	}
	value, err := decimal(match[1])
	if err != nil {
		return 0, fmt.Errorf("invalid ratio %q: %w", text, err)
	}
	if match[2] == "%" {
		value.Quo(value, big.NewRat(100, 1))
	}
	ratio, _ := value.Float64()
	return ratio, nil
}
