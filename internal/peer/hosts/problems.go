package hosts

import (
	"fmt"
	"slices"
	"strings"
)

// Problems collects what a check finds on several hosts, so that one refusal names all of it. The zero value is empty.
type Problems struct {
	texts []string // in the order of their first occurrence
	hosts map[string][]string
}

// Add records problems of a host.
func (p *Problems) Add(host string, texts ...string) {
	if p.hosts == nil {
		p.hosts = map[string][]string{}
	}
	for _, text := range texts {
		if p.hosts[text] == nil {
			p.texts = append(p.texts, text)
		}
		if !slices.Contains(p.hosts[text], host) {
			p.hosts[text] = append(p.hosts[text], host)
		}
	}
}

// AddMissing records the error of each host that has given no answer.
func (p *Problems) AddMissing(missing Missing) {
	for _, m := range missing {
		p.Add(m.Host, m.Err.Error())
	}
}

// Any reports whether a host has a problem.
func (p *Problems) Any() bool { return len(p.texts) > 0 }

// Describe states each problem once. The format takes the hosts that have it, and then its text.
func (p *Problems) Describe(format string) string {
	var sentences []string
	for _, text := range p.texts {
		sentences = append(sentences, fmt.Sprintf(format, strings.Join(p.hosts[text], " and "), text))
	}
	return strings.Join(sentences, "; also, ")
}
