function __weft_complete
    set -l words (commandline -opc)
    set -l current (commandline -ct)
    $words[1] __complete -- $words[2..] "$current" 2>/dev/null
end
complete --command weft --no-files --arguments '(__weft_complete)'
