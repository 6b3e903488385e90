# Contains only one static program, and its licences.
FROM scratch
COPY LICENSE THIRD-PARTY-NOTICES /usr/share/doc/weft/
COPY weft /
USER 65532:65532
ENTRYPOINT ["/weft"]
