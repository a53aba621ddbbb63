package api

import (
	"cmp"
	"fmt"
	"strings"
)

// FormatRetention says which backups the rules keep, such as "daily 7, weekly 4", or "all" without any.
func FormatRetention(r Retention) string {
	names := []string{"last", "daily", "weekly", "monthly", "yearly"}
	var rules []string
	for i, n := range []int{r.Last, r.Daily, r.Weekly, r.Monthly, r.Yearly} {
		if n == KeepUnlimited {
			rules = append(rules, names[i]+" unlimited")
		} else if n > 0 {
			rules = append(rules, fmt.Sprint(names[i], " ", n))
		}
	}
	return cmp.Or(strings.Join(rules, ", "), "all")
}
