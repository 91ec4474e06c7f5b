#!/bin/sh
# Stands in for the C compiler and the archiver of another system. It compiles nothing, and creates archives without members.
for argument; do
    case $argument in
    -out:*) echo '!<arch>' >"${argument#-out:}" ;;
    *.a) echo '!<arch>' >"$argument" ;;
    esac
done
