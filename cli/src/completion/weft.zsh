#compdef weft
_weft() {
    local -a lines folders others
    lines=(${(f)"$($words[1] __complete -- "${(@Q)words[2,CURRENT]}" 2>/dev/null)"})
    lines=("${(@)lines//:/\\:}")
    lines=("${(@)lines/$'\t'/:}")
    folders=(${(M)lines:#*/})
    others=(${lines:#*/})
    _describe weft others -- folders -S ''
}
if [[ $funcstack[1] == _weft ]]; then _weft; else compdef _weft weft; fi
