# To generate the code for the .proto files, run this command in this folder:
#
#   npx --yes -p @bufbuild/buf@1.76.0 -p @bufbuild/protoc-gen-es@2.17.0 buf generate
version: v2
clean: true
plugins:
  - local: protoc-gen-es
    out: generated
    opt:
      - target=ts
      # Node.js runs the code by stripping its types, which rules out enums.
      - erasable_syntax=true
      - import_extension=ts
