"""Shell completion: prints the script for `hardway completion SHELL`, and computes the candidates."""

from __future__ import annotations

import argparse
from collections.abc import Sequence

from hardway.cli import commandline

ASK = "__complete"  # `hardway __complete WORD...` prints the completions for the last word
# If there are no candidates, each script falls back to completing file names.
SCRIPTS = {
    "bash": """\
_hardway() {
    local program=${COMP_WORDS[0]/#\\~/$HOME} word words=()
    for word in "${COMP_WORDS[@]:1:COMP_CWORD-1}"; do [[ $word == = ]] || words+=("$word"); done
    mapfile -t COMPREPLY < <("$program" __complete "${words[@]}" "${COMP_WORDS[COMP_CWORD]#=}" 2> /dev/null)
}
complete -o default -F _hardway hardway""",
    "zsh": """\
#compdef hardway
_hardway() {
    local -a found
    found=(${(f)"$(${~words[1]} __complete "${(@)words[2,CURRENT]}" 2> /dev/null)"})
    if (( $#found )); then compadd -a found; else _files; fi
}
if [[ $funcstack[1] == _hardway ]]; then _hardway; else compdef _hardway hardway; fi""",
    "fish": """\
function __hardway
    set -l words (commandline -opc)
    set -l last (commandline -ct)
    set -l found ($words[1] __complete $words[2..] "$last" 2> /dev/null)
    if set -q found[1]; printf '%s\\n' $found; else; __fish_complete_path "$last"; end
end
complete -c hardway -f -a '(__hardway)'""",
}


def options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("shell", choices=tuple(SCRIPTS), help="the shell that will read the script")
    parser.epilog = "For bash, add this to ~/.bashrc: source <(hardway completion bash)"


def script(arguments: argparse.Namespace) -> int:
    print(SCRIPTS[arguments.shell])
    return 0


def candidates(main: argparse.ArgumentParser, words: Sequence[str]) -> list[str]:
    """Return the completions for the last word of a command line, which may be partly typed or empty."""
    *before, begun = words or [""]
    line = commandline.Line(main, before[1:] if before[:1] == ["help"] else before)
    return sorted({word for word in _possible(line, begun) if word.startswith(begun)})


def _possible(line: commandline.Line, begun: str) -> list[str]:
    actions = commandline.actions(line.parser)
    operands = [action for action in actions if not action.option_strings]
    if line.lacks_value:
        return [
            word
            for each in actions
            if line.lacks_value in each.option_strings
            for word in _values(each, line)
        ]
    if line.is_over:
        return []
    if begun.startswith("-"):
        return [option for action in actions for option in action.option_strings]
    repeated = [action for action in operands[-1:] if action.nargs in ("*", "+")]
    return [word for each in (operands[len(line.operands) :] or repeated)[:1] for word in _values(each, line)]


def _values(action: argparse.Action, line: commandline.Line) -> list[str]:
    if action.choices is not None:
        return [str(choice) for choice in action.choices]
    from hardway.cli import completionvalues  # imported here, because command names do not need a cluster

    return completionvalues.find(action.dest, line)
