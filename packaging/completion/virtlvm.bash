# bash completion for virtlvm(8)
# shellcheck shell=bash

_virtlvm() {
	local words=(__complete) word previous='' found=()
	# bash splits --host=root@kvm-b:22 at each separator.
	for word in "${COMP_WORDS[@]:1:COMP_CWORD}"; do
		if [[ $word == [=:@] || $previous == [=:@] ]] && ((${#words[@]} > 1)); then
			words[-1]+=$word
		else
			words+=("$word")
		fi
		previous=$word
	done
	words[-1]=${words[-1]//\\/}
	mapfile -t found < <(command virtlvm "${words[@]}" 2>/dev/null)
	COMPREPLY=()
	if [[ ${found[0]-} == files ]]; then
		compopt -o filenames 2>/dev/null
		mapfile -t COMPREPLY < <(compgen -f -- "${words[-1]#--*=}")
		return
	fi
	# Not compgen -W, which would evaluate a guest name such as $(command).
	for word in "${found[@]:1}"; do
		# bash replaces only what follows the colon of GUEST:TARGET.
		if [[ ${words[-1]} == *:* && ${COMP_WORDBREAKS-:} == *:* ]]; then
			word=${word##*:}
		fi
		printf -v word %q "$word"
		COMPREPLY+=("$word")
	done
}

complete -F _virtlvm virtlvm
