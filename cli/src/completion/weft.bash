_weft() {
    # COMP_WORDS is split at colons too, which addresses contain.
    local line=${COMP_LINE:0:COMP_POINT} words candidate
    IFS=$' \t' read -ra words <<<"$line"
    [[ $line != *[[:blank:]] ]] || words+=('')
    local kept=${words[-1]%"$2"}
    COMPREPLY=()
    while IFS=$'\t' read -r candidate _; do
        COMPREPLY+=("${candidate#"$kept"}")
    done < <("$1" __complete -- "${words[@]:1}" 2>/dev/null)
    [[ ${COMPREPLY-} != */ ]] || compopt -o nospace
}
complete -F _weft weft
