package api

import (
	"cmp"
	"fmt"
	"strings"
	"time"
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

// FormatKeepDeleted says for how long a policy keeps the backups of a deleted guest, such as "90d". It is empty if they stay.
func FormatKeepDeleted(p BackupPolicy) string {
	if p.KeepDeleted == 0 {
		return ""
	}
	return FormatPeriod(time.Duration(p.KeepDeleted) * time.Second)
}
