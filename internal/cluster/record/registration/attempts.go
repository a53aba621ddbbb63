package registration

import "slices"

// Attempt is an automatic restart.
type Attempt struct {
	Host string `json:"host"`
	// Error is set if the guest has not started.
	Error string `json:"error,omitempty"`
	// Repeats counts the earlier failures on the same host, if Error is set.
	Repeats int `json:"repeats,omitempty"`
}

// Restarts counts the attempts that have started the guest. Only those count against its limit.
func (r *Run) Restarts() int {
	count := 0
	for _, attempt := range r.Attempts {
		if attempt.Error == "" {
			count++
		}
	}
	return count
}

// Refusals counts the attempts that have failed to start the guest, including their repeats.
func (r *Run) Refusals() int {
	count := 0
	for _, attempt := range r.Attempts {
		if attempt.Error != "" {
			count += 1 + attempt.Repeats
		}
	}
	return count
}

// LastRefusal returns the index of a host's latest failed attempt, or -1.
func (r *Run) LastRefusal(host string) int {
	for i, a := range slices.Backward(r.Attempts) {
		if a.Host == host && a.Error != "" {
			return i
		}
	}
	return -1
}

// Refuse records that a host has failed to start the guest. If the hook has admitted that start, it is the last attempt
// already, and the refusal replaces it. The refusal also absorbs the host's previous one as a repeat.
func (r *Run) Refuse(host, reason string, admitted bool) {
	refusal := Attempt{Host: host, Error: reason}
	r.Attempts = slices.Clone(r.Attempts)

	if admitted {
		last := len(r.Attempts) - 1
		if last < 0 || r.Attempts[last].Host != host {
			return // another start has followed
		}
		refusal.Repeats = r.Attempts[last].Repeats
		r.Attempts = r.Attempts[:last]
	}

	if i := r.LastRefusal(host); i >= 0 {
		refusal.Repeats += 1 + r.Attempts[i].Repeats
		r.Attempts = slices.Delete(r.Attempts, i, i+1)
	}
	r.Attempts = append(r.Attempts, refusal)
}
