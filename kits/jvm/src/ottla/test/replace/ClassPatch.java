package ottla.test.replace;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.io.ByteArrayOutputStream;
import java.lang.reflect.Modifier;
import java.nio.ByteBuffer;
import java.util.Arrays;
import java.util.Set;
import java.util.regex.Pattern;

/**
 * Puts a question to {@link Twins#find} in front of a class's methods. It changes nothing but their code, which is all that the JVM
 * allows for a loaded class. The format is that of the JVM Specification, chapter 4.
 */
final class ClassPatch {
    /** The size of a constant after its tag, by that tag. Text has its own length. */
    private static final int[] CONSTANT_BYTES = {0, 0, 0, 4, 4, 8, 8, 2, 2, 4, 4, 4, 4, 0, 0, 3, 2, 4, 4, 2, 2};
    private static final int TEXT = 1, LONG = 5, DOUBLE = 6, CLASS = 7, STRING = 8, METHOD = 10, NAME_AND_TYPE = 12, METHOD_TYPE = 16;
    private static final int NOP = 0, LDC_W = 19, ILOAD = 21, ALOAD_0 = 42, POP = 87, DUP = 89, IRETURN = 172;
    private static final int INVOKEVIRTUAL = 182, INVOKESTATIC = 184, IFNULL = 198;
    private static final int OBJECT_VARIABLE = 7, UNINITIALIZED_VARIABLE = 8, ONE_ON_STACK_FRAME = 247, FULL_FRAME = 255;
    private static final Pattern TYPE = Pattern.compile("\\[*(L[^;]+;|[A-Z])");
    private static final String HANDLE = "java/lang/invoke/MethodHandle";
    private static final String FIND = "(Ljava/lang/Object;Ljava/lang/String;Ljava/lang/invoke/MethodType;)L" + HANDLE + ";";

    private final ByteBuffer input;
    private final String[] texts;
    private final Bytes constants = new Bytes();
    private int constantCount;

    private ClassPatch(byte[] original) {
        input = ByteBuffer.wrap(original).position(8);
        constantCount = u2();
        texts = new String[constantCount];
        for (int index = 1; index < constantCount; index++) {
            int tag = input.get();
            byte[] content = take(tag == TEXT ? u2() : CONSTANT_BYTES[tag]);
            texts[index] = tag == TEXT ? new String(content, ISO_8859_1) : null;
            index += tag == LONG || tag == DOUBLE ? 1 : 0;
        }
        constants.add(Arrays.copyOfRange(original, 10, input.position()));
    }

    /** Patches the public instance methods with these names. */
    static byte[] apply(byte[] original, Set<String> names) {
        ClassPatch patch = new ClassPatch(original);
        Bytes rest = new Bytes().add(patch.take(6));
        rest.add(patch.take(2 * patch.copyU2(rest)));
        patch.copyMembers(rest, Set.of());
        patch.copyMembers(rest, names);
        rest.add(patch.take(patch.input.remaining()));
        return new Bytes().add(Arrays.copyOf(original, 8)).u2(patch.constantCount).add(patch.constants).add(rest).toByteArray();
    }

    private void copyMembers(Bytes output, Set<String> names) {
        for (int members = copyU2(output); members > 0; members--) {
            int flags = copyU2(output);
            int name = copyU2(output);
            int descriptor = copyU2(output);
            boolean isWanted = Modifier.isPublic(flags) && !Modifier.isStatic(flags) && names.contains(texts[name]);
            for (int attributes = copyU2(output); attributes > 0; attributes--) {
                boolean isCode = texts[copyU2(output)].equals("Code");
                int length = input.getInt();
                output.sized(isWanted && isCode ? code(prologue(name, descriptor)) : new Bytes().add(take(length)));
            }
        }
    }

    /** {@code handle = Twins.find(this, name, type); if (handle != null) return handle.invoke(arguments);} */
    private Bytes prologue(int name, int descriptor) {
        String[] types = TYPE.matcher(texts[descriptor]).results().map(type -> type.group()).toArray(String[]::new);
        Bytes call = new Bytes();
        for (int index = 0, slot = 1; index < types.length - 1; slot += types[index++].matches("[JD]") ? 2 : 1) {
            call.u1(ILOAD + opcodeOffset(types[index])).u1(slot);
        }
        call.u1(INVOKEVIRTUAL).u2(method(HANDLE, "invoke", descriptor)).u1(IRETURN + opcodeOffset(types[types.length - 1]));
        Bytes code = new Bytes().u1(ALOAD_0).u1(LDC_W).u2(constant(STRING, name)).u1(LDC_W).u2(constant(METHOD_TYPE, descriptor));
        code.u1(INVOKESTATIC).u2(method("ottla/test/replace/Twins", "find", text(FIND)));
        // The tables of a switch are aligned to four bytes.
        while ((code.size() + call.size() + 1) % 4 != 0) {
            code.u1(NOP);
        }
        return code.u1(DUP).u1(IFNULL).u2(3 + call.size()).add(call).u1(POP);
    }

    /** Loads and returns have an opcode for each of int, long, float, double and references, and returns then one for void. */
    private static int opcodeOffset(String type) {
        return type.length() > 1 ? 4 : Math.max(0, "IJFDLV".indexOf(type));
    }

    /** The attribute Code, with all offsets moved. Of the tables for debuggers, it keeps the lines. */
    private Bytes code(Bytes prologue) {
        int shift = prologue.size();
        int stack = u2();
        int locals = u2();
        Bytes output = new Bytes().u2(Math.max(stack, locals + 2)).u2(locals).sized(prologue.add(take(input.getInt())));
        for (int handlers = copyU2(output); handlers > 0; handlers--) {
            output.u2(u2() + shift).u2(u2() + shift).u2(u2() + shift).u2(u2());
        }
        Bytes lines = new Bytes();
        // This frame is that of the prologue's last byte, so the next one keeps its distance, which counts from the byte after.
        Bytes frames = new Bytes().u1(ONE_ON_STACK_FRAME).u2(shift - 1).u1(OBJECT_VARIABLE).u2(constant(CLASS, text(HANDLE)));
        int frameCount = 1;
        for (int attributes = u2(); attributes > 0; attributes--) {
            String name = texts[u2()];
            int end = input.getInt() + input.position();
            for (int left = name.equals("StackMapTable") ? u2() : 0; left > 0; left--, frameCount++) {
                copyFrame(frames, shift);
            }
            for (int left = name.equals("LineNumberTable") ? u2() : 0; left > 0; left--) {
                lines.u2(u2() + shift).u2(u2());
            }
            input.position(end);
        }
        output.u2(2).u2(text("StackMapTable")).sized(new Bytes().u2(frameCount).add(frames));
        return output.u2(text("LineNumberTable")).sized(new Bytes().u2(lines.size() / 4).add(lines));
    }

    private void copyFrame(Bytes output, int shift) {
        int kind = Byte.toUnsignedInt(input.get());
        output.u1(kind);
        if (kind >= ONE_ON_STACK_FRAME) {
            copyU2(output);
        }
        if (kind == FULL_FRAME) {
            copyVariables(output, copyU2(output), shift);
            copyVariables(output, copyU2(output), shift);
        } else {
            // The kinds above 251 add that many locals.
            copyVariables(output, kind >= 64 && kind <= ONE_ON_STACK_FRAME ? 1 : kind - 251, shift);
        }
    }

    private void copyVariables(Bytes output, int count, int shift) {
        for (int left = count; left > 0; left--) {
            int tag = input.get();
            output.u1(tag);
            if (tag >= OBJECT_VARIABLE) {
                output.u2(u2() + (tag == UNINITIALIZED_VARIABLE ? shift : 0));
            }
        }
    }

    private int method(String owner, String name, int descriptor) {
        return constant(METHOD, constant(CLASS, text(owner)), constant(NAME_AND_TYPE, text(name), descriptor));
    }

    private int text(String ascii) {
        constants.u1(TEXT).u2(ascii.length()).add(ascii.getBytes(ISO_8859_1));
        return constantCount++;
    }

    private int constant(int tag, int... references) {
        constants.u1(tag);
        Arrays.stream(references).forEach(constants::u2);
        return constantCount++;
    }

    private int u2() {
        return input.getChar();
    }

    private int copyU2(Bytes output) {
        int value = u2();
        output.u2(value);
        return value;
    }

    private byte[] take(int length) {
        byte[] bytes = new byte[length];
        input.get(bytes);
        return bytes;
    }

    private static final class Bytes extends ByteArrayOutputStream {
        Bytes u1(int value) {
            write(value);
            return this;
        }

        Bytes u2(int value) {
            return u1(value >> 8).u1(value);
        }

        Bytes add(byte[] bytes) {
            writeBytes(bytes);
            return this;
        }

        Bytes add(Bytes other) {
            return add(other.toByteArray());
        }

        Bytes sized(Bytes other) {
            return u2(other.size() >> 16).u2(other.size()).add(other);
        }
    }
}
