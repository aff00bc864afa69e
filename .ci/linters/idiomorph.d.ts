// What the console's scripts use of the vendored src/console/assets/idiomorph.min.js.
declare const Idiomorph: {
  morph(
    old: Element | null,
    content: Node | Node[] | null,
    options?: {
      morphStyle?: "innerHTML" | "outerHTML";
      callbacks?: {
        beforeAttributeUpdated?: (name: string, node: Element) => boolean;
        beforeNodeMorphed?: (node: Node & Partial<Element>) => boolean;
        beforeNodeRemoved?: (node: Node & Partial<Element>) => boolean;
      };
    },
  ): void;
};
