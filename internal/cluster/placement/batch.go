package placement

import "slices"

// Request is a guest that needs a host, as one of several.
type Request struct {
	Index int // in the survey
	Rules
	// Only, if set, is the only host that comes into question.
	Only string
	// Try allows a host that fails only the comparison of a stopped guest's CPU, if no other fits.
	Try bool
}

// ChooseAll returns a choice for each request, and promises the memory. The guests count against each other: their rules must share
// one layout, which ends up with their new hosts. They are served in order, except that the rest of a keep-together group follows
// its first member, which gets a host with room for all of them if there is one.
func (s Survey) ChooseAll(requests []Request) []Choice {
	origins := make([]string, len(requests))
	for i, r := range requests {
		origins[i] = r.Layout.Host(r.UUID)
		r.Put("")
	}

	choices := make([]Choice, len(requests))
	for _, group := range groupRequests(requests) {
		for n, i := range group {
			var followers []Request
			for _, later := range group[n+1:] {
				followers = append(followers, requests[later])
			}
			choices[i] = s.serve(requests[i], followers)
		}
	}

	for i, r := range requests {
		if choices[i].Host == "" {
			r.Put(origins[i])
		}
	}
	return choices
}

// groupRequests returns the indexes of the requests, with one list for each keep-together group and for each other guest.
func groupRequests(requests []Request) [][]int {
	var groups [][]int
	position := map[string]int{}
	for i, r := range requests {
		if at, begun := position[r.Together]; begun && r.Together != "" {
			groups[at] = append(groups[at], i)
			continue
		}
		position[r.Together] = len(groups)
		groups = append(groups, []int{i})
	}
	return groups
}

func (s Survey) serve(r Request, followers []Request) Choice {
	hosts := s
	if r.Only != "" {
		hosts = slices.DeleteFunc(slices.Clone(s), func(c *Candidate) bool { return c.Host != r.Only })
	}
	choice := hosts.choose(r.Index, r.Rules, followers)
	if choice.Host == "" && r.Try {
		choice = hosts.ChooseOrTry(r.Index, r.Rules)
	}
	s.Promise(r.Index, choice.Host)
	r.Put(choice.Host)
	return choice
}

// takesAll reports whether the host can run the followers in addition to the guest with an index.
func (c *Candidate) takesAll(guest int, followers []Request) bool {
	added := map[Pool]int64{c.Fits[guest].Pool(): c.Fits[guest].Memory}
	for _, f := range followers {
		fit := c.Fits[f.Index]
		isExcluded := f.Only != "" && f.Only != c.Host
		promised := c.promised[fit.Pool()] + added[fit.Pool()]
		if isExcluded || fit.Against(promised) != "" || fit.Overcommits(promised) {
			return false
		}
		added[fit.Pool()] += fit.Memory
	}
	return true
}
